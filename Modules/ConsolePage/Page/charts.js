// Numbers over time, and the picture of a log.

import { h, Picture } from "./dom.js";
import { colour, legend } from "./view.js";
import { clock, inUnit, number } from "./words.js";

const highest = (values) => values.reduce((most, value) => Math.max(most, value ?? 0), 0);

/** The line and the area under it, in a box of 100 by 100; gaps stay gaps. */
function paths(values, top) {
  const runs = [[]];
  values.forEach((value, place) => {
    const x = (100 * place / Math.max(1, values.length - 1)).toFixed(2);
    if (value == null) runs.push([]);
    else runs.at(-1).push([x, (100 - 100 * value / top).toFixed(2)]);
  });
  const drawn = runs.filter((run) => run.length);
  return {
    line: drawn.map((run) => `M${run.join("L")}h0`).join(""),
    area: drawn.map((run) => `M${run[0][0]},100L${run.join("L")}V100z`).join(""),
  };
}

const box = (...content) => h("svg",
  { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, content);

export function sparkline(values) {
  const { line, area } = paths(values, highest(values) * 1.15 || 1);
  return h("span.spark.c0", box(h("path.area", { d: area }), h("path.line", { d: line })));
}

/** A round number for the top of a chart. */
function ceiling(value, unit) {
  if (!value) return 1;
  const base = unit.startsWith("bytes") ? 1024 ** Math.floor(Math.log2(value) / 10) : 1;
  const power = 10 ** Math.floor(Math.log10(value / base));
  return base * power * [1.5, 2, 3, 4, 6, 8, 10, 15].find((n) => base * power * n >= value * 1.1);
}

/** Model: `{title, start, step, lines: [{label, unit, values}]}`. Arrow keys read it, too. */
class TimeChart extends Picture {
  /** From 0 at the left to 1 at the right; null if nobody points. */
  #mark = null;

  constructor() {
    super();
    const mark = (share) => {
      this.#mark = share == null ? null : Math.min(1, Math.max(0, share));
      this.draw();
    };
    this.addEventListener("pointermove", (event) =>
      mark((event.clientX - this.getBoundingClientRect().left) / this.clientWidth));
    for (const name of ["pointerleave", "focusout"]) this.addEventListener(name, () => mark(null));
    this.addEventListener("keydown", ({ key }) => {
      const step = { ArrowLeft: -0.025, ArrowRight: 0.025 }[key];
      if (step) mark((this.#mark ?? 1) + step);
    });
  }

  render({ title, start, step, lines }) {
    const length = lines[0]?.values.length ?? 0;
    const firsts = lines.map(({ values }) => values.findIndex((value) => value != null));
    // The history is forbidden, or has not come.
    if (start == null) return h("div.plot.blank", "No history to show");
    if (!firsts.some((first) => first >= 0)) return h("div.plot.blank", "Nothing measured yet");
    // A young cluster fills the chart, too.
    const skipped = Math.max(0, Math.min(length - 20, ...firsts.filter((first) => first >= 0)));
    const shown = lines.map((line) => ({ ...line, values: line.values.slice(skipped) }));
    const last = length - skipped - 1;
    const time = (place) => clock(start + (skipped + place) * step, step < 60_000);
    const format = inUnit(lines[0].unit);
    const most = highest(shown.map(({ values }) => highest(values)));
    const top = ceiling(most, lines[0].unit);
    const place = this.#mark == null ? null : Math.round(this.#mark * last);
    return [
      h("div.plot", {
        tabindex: 0, role: "img",
        "aria-label": `${title} from ${time(0)} to ${time(last)}: at most ${format(most)}`,
      },
      h("span.scale", format(top)),
      box(shown.map(({ values }, index) => {
        const { line, area } = paths(values, top);
        return h("g", { class: colour(index) },
          shown.length <= 2 && h("path.area", { d: area }), h("path.line", { d: line }));
      }).reverse()),
      place != null && h("i.mark", { style: `left: ${100 * place / Math.max(1, last)}%` })),
      h("div.axis", { "aria-hidden": "true" }, h("span", time(0)), h("span", time(last))),
      h("div.tip", { "aria-live": "polite", class: this.#mark > 0.5 ? "left" : null },
        place != null && [h("b", time(place)), legend(shown
          .map(({ label, values }, index) => [colour(index), label, values[place]])
          .sort((a, b) => b[2] - a[2]).slice(0, 8)
          .map(([kind, label, value]) => [kind, `${label} ${format(value)}`]))]),
    ];
  }
}
customElements.define("time-chart", TimeChart);

export const chart = (title, history, lines) =>
  h("time-chart", { model: { title, start: history?.start, step: history?.step, lines } });

/** A number of now, and below it series of a history, given as labels by name. */
export function tile(title, value, remark, history, labels) {
  const lines = Object.entries(labels).flatMap(([name, label]) => {
    const series = history?.series.find((one) => one.name === name && one.topic == null);
    return series ? [{ ...series, label }] : [];
  });
  return h("section.card.tile",
    h("h2", title), h("p.value", value), h("div.remark", remark), chart(title, history, lines));
}

/**
 * A partition's log from its start to its high watermark.
 * `pins` are `{offset, label, colour}`, and `longest` is the length that fills the whole width.
 */
export function logPicture(log, pins, longest) {
  const { log_start: start, high_watermark: end } = log;
  if (start == null || end == null) return h("div.log.muted", "No leader answers");
  const stable = log.last_stable ?? end;
  const share = (offset) => 100 * Math.min(1, Math.max(0, (offset - start) / (end - start || 1)));
  const words = [
    end > start ? `offsets ${number(start)} to ${number(end - 1)} are kept` : "empty",
    stable < end && `an open transaction begins at ${number(stable)}`,
    ...pins.map(({ offset, label }) => `${label} is at ${number(offset)}`),
  ].filter(Boolean).join("; ");
  const read = log.committed ?? start;
  // Groups that stand at the same place are drawn side by side.
  const hiding = (pin, place) => pins.slice(place + 1, place + 4)
    .filter((other) => Math.abs(share(other.offset) - share(pin.offset)) < 1).length;
  return h("div.log", { role: "img", "aria-label": words, title: words },
    h("i.trimmed", { class: start > 0 ? null : "none" }),
    h("div.stretch", { style: `flex: ${Math.max(0.22, (end - start) / (longest || 1))} 0 0` },
      h("div.kept", { class: end > start ? null : "none" },
        log.committed != null && h("i.unread", { style: `left: ${share(read)}%` }),
        stable < end && h("i.open", { style: `left: min(${share(stable)}%, 100% - 6px)` }),
        pins.map((pin, place) => h("i.pin", {
          class: `${pin.colour} ${pin.offset < start ? "lost" : ""}`,
          style: `left: ${share(pin.offset)}%; margin-left: ${-9 - 7 * hiding(pin, place)}px`,
        }))),
      h("div.axis", h("span", number(start)), h("span", end > start ? number(end) : "empty"))));
}

export const longestLog = (logs) => highest(logs.map((log) => log.high_watermark - log.log_start));
