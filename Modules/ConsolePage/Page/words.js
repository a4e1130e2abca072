// Numbers and times as people read them. What is not known is a dash.

const known = (format) => (value, ...more) => value == null ? "–" : format(value, ...more);
const exact = new Intl.NumberFormat("en");
const rough = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const digits = (value) => value.toFixed(value >= 100 || Number.isInteger(value) ? 0 : 1);

export const number = known((value) => exact.format(value));
export const short = known((value) => value < 1000 ? digits(value) : rough.format(value));
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

export const bytes = known((value) => {
  const power = Math.min(5, Math.max(0, Math.floor(Math.log2(value || 1) / 10)));
  const unit = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power];
  return `${power ? digits(value / 1024 ** power) : Math.round(value)} ${unit}`;
});
export const rate = known((value) => `${bytes(value)}/s`);
export const milliseconds = known((value) =>
  value >= 1000 ? `${digits(value / 1000)} s` : `${digits(value)} ms`);

/** How a value in a unit of the API's histories is written. */
export const inUnit = (unit) => ({
  "bytes/s": rate, bytes, ms: milliseconds, "records/s": known((value) => `${short(value)}/s`),
})[unit] ?? short;

export function clock(time, withSeconds = true) {
  const date = new Date(time);
  if (time < 0 || Number.isNaN(date.getTime())) return "no time";
  return date.toTimeString().slice(0, withSeconds ? 8 : 5);
}

export const day = (time) =>
  new Date(time).toLocaleDateString("en", { weekday: "long", month: "long", day: "numeric" });

/** The time of day, and the date unless that is today. */
export function moment(time) {
  const [date, text] = [new Date(time), clock(time)];
  if (text === "no time" || date.toDateString() === new Date().toDateString()) return text;
  return `${date.toLocaleDateString("sv")} ${text}`;
}

export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** A topic as the last argument of a command, where it cannot pass for an option. */
export const lastArgument = (topic) => topic?.startsWith("-") ? `-- ${topic}` : topic;
