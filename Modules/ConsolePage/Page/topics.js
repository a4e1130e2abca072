// The list of topics, and one topic with its logs and settings.

import { get } from "./api.js";
import { logPicture, longestLog, sparkline, tile } from "./charts.js";
import { h } from "./dom.js";
import { card, colour, empty, heading, legend, link, meter, table, tag, View } from "./view.js";
import { bytes, count, lastArgument, number, rate, sentence, short } from "./words.js";

export const firstSteps = () => empty("No topics to show yet",
  h("p", "Write a first message, and its topic appears here:"),
  h("pre", "martlet topic create hello\necho 'my first message' | martlet produce hello"));

const troubles = (topic) => [
  topic.without_leader > 0 && tag(`${number(topic.without_leader)} without leader`, "bad"),
  topic.under_replicated > 0 && tag(`${number(topic.under_replicated)} under-replicated`, "warn"),
  topic.is_internal && tag("internal"),
];

/** The name of a topic, and the links between its pages. */
export function topicHeading(name, current, ...remarks) {
  const tab = (text, page, parameters) => h("a", {
    href: link(page, parameters), "aria-current": page === current && "page",
  }, text);
  return h("div",
    h("div.title", h("h1", h("bdi", name)), remarks),
    h("nav.tabs", { "aria-label": "Topic" }, tab("Log", "topic", { name }),
      tab("Messages", "messages", { topic: name }), tab("Settings", "settings", { name })));
}

export class TopicsView extends View {
  load() {
    const { matching, order, internal, offset } = this.parameters;
    return get("topics", { matching, order, internal, offset });
  }

  render(topics) {
    const largest = Math.max(...topics.rows.map((topic) => topic.bytes ?? 0));
    const rows = topics.rows.map((topic) => [
      topic.name,
      [h("a", { href: link("topic", { name: topic.name }) }, topic.name), troubles(topic)],
      h("div.beside", sparkline(topic.recent_bytes_in), rate(topic.rates?.bytes_in)),
      rate(topic.rates?.bytes_out),
      h("div.beside", meter(topic.bytes / largest), bytes(topic.bytes)),
      [number(topic.partitions), h("span.muted", ` × ${count(topic.replicas, "replica")}`)],
    ]);
    return [
      heading(h("h1", "Topics"), this.filter("Find a topic"),
        this.choice("order", "Order", { name: "Name", rate: "Rate", size: "Size" }),
        this.choice("internal", "Which topics", { false: "Yours", true: "All" })),
      h("section.card",
        topics.total ? table(["Topic", "In", "Out", "Size", "Partitions"], rows)
          : this.parameters.matching ? empty("No topic has such a name") : firstSteps(),
        this.pager(topics)),
    ];
  }
}
customElements.define("topics-view", TopicsView);

function replicaChips({ leader, replicas, in_sync: inSync }) {
  return h("div.chips", replicas.map((id) => {
    const kind = id === leader ? "leader" : inSync.includes(id) ? "follower" : "behind";
    const label = `broker ${id}: ${kind}`;
    return h("span.chip", { class: kind, role: "img", "aria-label": label, title: label }, id);
  }));
}

export class TopicView extends View {
  async load() {
    const { name, offset } = this.parameters;
    const [topic, history] = await Promise.all([
      get("topic", { name, offset }), this.history({ topic: name }),
    ]);
    return { ...topic, history };
  }

  render({ summary, retention, partitions, groups, history }) {
    const { name, rates } = summary;
    const names = groups.map((group) => group.name).sort();
    const longest = longestLog(partitions.rows);
    const pins = ({ positions }) => positions.map(({ group, offset }) =>
      ({ offset, label: group, colour: colour(names.indexOf(group) + 1) }));
    const row = (partition) => h("li", { key: partition.id },
      h("a", {
        href: link("messages", { topic: name, partition: partition.id }),
        "aria-label": `Messages of partition ${partition.id}`,
      }, partition.id),
      logPicture(partition, pins(partition), longest),
      h("span.figure", bytes(partition.bytes)), replicaChips(partition));
    const size =
      `${count(summary.partitions, "partition")} × ${count(summary.replicas, "replica")}`;
    return [
      topicHeading(name, "topic", troubles(summary)),
      heading(h("p.muted", size), this.spans()),
      h("div.tiles",
        tile("Messages", short(rates?.records_in), "written each second", history,
          { records_in: "written" }),
        tile("Throughput", rate(rates?.bytes_in),
          legend([["c0", "in"], ["c1", `out ${rate(rates?.bytes_out)}`]]), history,
          { bytes_in: "in", bytes_out: "out" }),
        tile("Size", bytes(summary.bytes), "each message counted once", history,
          { log_bytes: "size" })),
      card("The log of each partition", retention && h("span.muted", sentence(retention)),
        legend([
          ["trimmed", "trimmed"], ["kept", "kept, up to the high watermark"],
          ["open", "after the last stable offset"],
          ...names.map((group, place) => [`round ${colour(place + 1)}`, group]),
        ]),
        h("ul.logs", partitions.rows.map(row)),
        legend([["leader", "broker that leads"], ["follower", "in sync"], ["behind", "behind"]]),
        this.pager(partitions)),
      groups.length > 0 && card("Groups that read it", null, h("ul.rows", groups.map((group) =>
        h("li", { key: group.name },
          h("a.name", { href: link("group", { name: group.name }) }, group.name),
          group.warning && tag("may miss records", "warn"),
          h("span.figure", `lag ${number(group.lag)}`))))),
    ];
  }
}
customElements.define("topic-view", TopicView);

export class SettingsView extends View {
  interval = 10_000;

  load() { return get("topic", { name: this.parameters.name, limit: 1 }); }

  render({ summary, settings }) {
    const list = (title, chosen) => chosen.length > 0 && card(title, null,
      h("dl.settings", chosen.map(({ name, value, readable_value: readable, meaning }) => h("div",
        h("dt", h("code", name)),
        h("dd", h("bdi.strong", readable ?? value ?? "–"),
          readable && h("bdi.muted", ` ${value}`)),
        h("dd.muted", meaning)))));
    return [
      topicHeading(summary.name, "settings", troubles(summary)),
      settings.length === 0
        && empty("You have no right to see these settings, or the broker has not answered"),
      list("Set for this topic", settings.filter((setting) => !setting.is_default)),
      list("Defaults", settings.filter((setting) => setting.is_default)),
      h("p.muted", "To change one: ",
        h("code", `martlet topic alter --config NAME=VALUE ${lastArgument(summary.name)}`)),
    ];
  }
}
customElements.define("settings-view", SettingsView);
