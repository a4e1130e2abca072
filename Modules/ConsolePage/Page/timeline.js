// What has happened, and why.

import { get } from "./api.js";
import { h } from "./dom.js";
import { empty, heading, link, tag, View, withCode } from "./view.js";
import { clock, day, moment, number, sentence } from "./words.js";

const CATEGORIES = {
  partitions: "Leaders", daemons: "Daemons", changes: "Changes", security: "Security",
  storage: "Disks",
};
const SPANS = { hour: 3_600_000, day: 86_400_000 };

const identity = ({ time, kind, sources, text }) => `${time} ${kind} ${sources[0]} ${text}`;

function entry(event) {
  const { severity, explanation, message_id: id, topic } = event;
  // The title of a change only says of which kind it is.
  const cause = event.cause ?? (event.category === "changes" && event.text);
  return h("li.event", { key: identity(event), class: severity },
    h("time", clock(event.time)), h("i.dot"),
    h("details",
      h("summary", h("bdi.strong", event.title), severity !== "info" && tag(severity, severity),
        event.count > 1 && event.category !== "partitions" && tag(`${number(event.count)} times`),
        h("span.muted", ` ${event.sources.join(", ")}`), cause && h("p", sentence(cause))),
      (explanation ?? "").split("\n\n").map((paragraph) => h("p", withCode(paragraph))),
      h("pre", event.text),
      h("p.muted", event.principal && ["By ", h("bdi", event.principal), ". "],
        topic && [h("a", { href: link("topic", { name: topic }) }, topic), " "],
        id && h("code", `journalctl -x MESSAGE_ID=${id}`))));
}

export class TimelineView extends View {
  interval = 10_000;

  load() {
    const span = SPANS[this.parameters.span];
    return get("timeline", { since: span && Date.now() - span, limit: 300 });
  }

  /** A row for each category, with a dot for each event. */
  lanes(events) {
    const end = Math.max(Date.now(), events[0].time);
    const start = Math.min(end - 60_000, events.at(-1).time);
    const chosen = this.parameters.category;
    const show = (event) => () => {
      const row = [...this.querySelectorAll(".event")].find((one) => one.key === identity(event));
      row?.querySelector("details").setAttribute("open", "");
      row?.querySelector("summary").focus();
    };
    return h("section.card.lanes", Object.entries(CATEGORIES).map(([category, label]) => [
      h("button", {
        "aria-pressed": String(category === chosen),
        onclick: () => this.change({ category: category === chosen ? null : category }),
      }, label),
      h("div.lane", { "aria-hidden": "true" },
        events.filter((event) => event.category === category).reverse().map((event) => h("i.dot", {
          class: event.severity, title: `${clock(event.time)} ${event.title}`, onclick: show(event),
          style: `left: ${100 * (event.time - start) / (end - start)}%`,
        }))),
    ]), h("div.axis", h("span", moment(start)), h("span", "now")));
  }

  render({ events, gaps, has_more: hasMore }) {
    const { category } = this.parameters;
    const days = Map.groupBy(events.filter((event) => !category || event.category === category),
      (event) => day(event.time));
    return [
      heading(h("h1", "Time line"),
        this.choice("span", "Time span", { all: "All", day: "Day", hour: "Hour" })),
      gaps.map((gap) => h("p.banner", sentence(gap))),
      events.length > 0 && this.lanes(events),
      days.size === 0 && h("section.card", empty("Nothing has happened")),
      [...days].map(([name, own]) =>
        h("section.card", { key: name }, h("h2", name), h("ol.events", own.map(entry)))),
      hasMore && h("p.muted", "The journal has older events: ", h("code", "martlet why"), ", ",
        h("code", "martlet audit")),
    ];
  }
}
customElements.define("timeline-view", TimelineView);
