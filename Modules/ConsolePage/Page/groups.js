// The list of groups, and one group with its lag and members.

import { get } from "./api.js";
import { chart, logPicture, longestLog } from "./charts.js";
import { h } from "./dom.js";
import { card, colour, empty, heading, legend, link, meter, table, tag, View } from "./view.js";
import { count, number, sentence } from "./words.js";

const state = (group) => tag(group.state, group.state === "Stable" ? "good" : null);
const topicLink = (name) => h("a", { href: link("topic", { name }) }, name);

export class GroupsView extends View {
  load() {
    const { matching, order, offset } = this.parameters;
    return get("groups", { matching, order, offset });
  }

  render(groups) {
    const most = Math.max(...groups.rows.map((group) => group.lag ?? 0));
    const rows = groups.rows.map((group) => [
      group.name,
      [h("a", { href: link("group", { name: group.name }) }, h("bdi", group.name || "(no name)")),
        group.warning && tag("may miss records", "warn")],
      h("div.beside", meter(group.lag / most, group.warning && "warn"), number(group.lag)),
      [state(group), h("span.muted", ` ${group.kind}`)],
      number(group.members),
      h("div.tags", group.topics.map(topicLink)),
    ]);
    return [
      heading(h("h1", "Groups"), this.filter("Find a group"),
        this.choice("order", "Order", { name: "Name", lag: "Lag", members: "Members" })),
      groups.gap && h("p.banner.warn", groups.gap),
      h("section.card",
        groups.total ? table(["Group", "Lag", "State", "Members", "Topics"], rows)
          : empty("No groups to show", h("p", "Consumers that name a group.id appear here.")),
        this.pager(groups)),
    ];
  }
}
customElements.define("groups-view", GroupsView);

const memberNode = (member, place) => h("li.node", { key: member.id, class: colour(place + 1) },
  h("div.heading", h("h3", { title: member.id }, h("i.swatch.round"),
    h("bdi", member.instance_id ?? member.client_id)), h("bdi.muted", member.host)),
  member.holds.length === 0 && h("p.muted", "Holds no partition"),
  member.holds.map(({ topic, partitions }) => h("p", topicLink(topic), ` ${partitions}`)));

export class GroupView extends View {
  async load() {
    const { name = "", offset } = this.parameters;
    const [group, history] = await Promise.all([
      get("group", { name, offset }), this.history({ group: name }),
    ]);
    return { ...group, history };
  }

  render({ summary, members, partitions, history }) {
    const series = history?.series ?? [];
    const whole = series.filter((one) => one.topic == null).map((s) => ({ ...s, label: "lag" }));
    const parts = series.filter((one) => one.topic != null)
      .map((one) => ({ ...one, label: `${one.topic} ${one.partition}` }));
    const longest = longestLog(partitions.rows);
    const row = (part) => {
      const place = members.findIndex((member) => member.id === part.member);
      const pins = part.committed == null ? [] : [{
        offset: part.committed, label: members[place]?.client_id ?? "the group",
        colour: place < 0 ? "c0" : colour(place + 1),
      }];
      const { topic, partition, committed: at } = part;
      // Behind a share group's first open message others may be done: only its lag is painted.
      const painted = summary.kind === "share" && at != null && part.lag != null
        ? { ...part, committed: part.high_watermark - part.lag } : part;
      return h("li", { key: `${topic} ${partition}` },
        h("a", { href: link("messages", { topic, partition, start: "offset", at: at ?? 0 }) },
          `${topic} ${partition}`),
        logPicture(painted, pins, longest),
        h("span.figure", `lag ${number(part.lag)}`,
          part.missed > 0 && tag(`${number(part.missed)} missed`, "bad")));
    };
    return [
      h("div.title", h("h1", h("bdi", summary.name)), state(summary)),
      summary.warning && h("p.banner.warn", sentence(summary.warning)),
      heading(h("p.muted", `${sentence(summary.kind)} group with `,
        `${count(summary.members, "member")}, coordinated by broker ${summary.coordinator}`),
      this.spans()),
      h("div.tiles.tall",
        h("section.card.tile", h("h2", "Lag"), h("p.value", number(summary.lag)),
          h("div.remark", "messages still to read"), chart("Lag", history, whole)),
        h("section.card.tile", h("h2", "Lag of each partition"),
          legend(parts.slice(0, 8).map(({ label }, place) => [colour(place), label])),
          chart("Lag of each partition", history, parts))),
      card("Who holds what", null, members.length ? h("ul.members", members.map(memberNode))
        : empty("Nobody is reading now")),
      card("Where it stands", legend([["trimmed", "trimmed"], ["kept", "read"], ["unread", "lag"]]),
        summary.kind === "share" && h("p.muted",
          "The pin is at the first message that is not done. The lag shows how many, not which."),
        h("ul.logs.named", partitions.rows.map(row)), this.pager(partitions)),
    ];
  }
}
customElements.define("group-view", GroupView);
