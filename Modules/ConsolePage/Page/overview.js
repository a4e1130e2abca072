// Is it well, and if not, what do I do?

import { get, optional } from "./api.js";
import { sparkline, tile } from "./charts.js";
import { h } from "./dom.js";
import "./map.js";
import { firstSteps } from "./topics.js";
import { card, empty, heading, legend, link, View, withCode } from "./view.js";
import { bytes, count, milliseconds, moment, rate, sentence, short } from "./words.js";

const STATES = {
  healthy: ["good", "All is well"],
  degraded: ["warn", "It works, but needs a look"],
  "partly down": ["bad", "A part of the cluster is down"],
  down: ["bad", "The cluster is down"],
  unknown: ["", "You see a part of the cluster"],
};

function verdict({ state, verdict: line, findings, finding_count: total }) {
  const [tone, title] = STATES[state] ?? ["bad", sentence(state)];
  const finding = ({ what, advice, since_time: since }) => h("li",
    h("p.strong", sentence(what), since && h("span.muted", ` Since ${moment(since)}.`)),
    h("p.advice", withCode(advice)));
  return h("section.verdict", { class: tone }, h("div.sign"), h("div",
    h("div", { role: "status" }, h("h1", title)), h("p", sentence(line)),
    total > 0 && h("ol.findings", findings.slice(0, 3).map(finding)),
    total > 3 && h("details", h("summary", `${total - 3} more`),
      h("ol.findings", findings.slice(3).map(finding)),
      total > findings.length && h("p", h("code", "martlet cluster doctor"), " tells all."))));
}

/** An old judgement is not shown: it may say that all is well. */
const noVerdict = () => h("section.verdict", h("div.sign"), h("div",
  h("div", { role: "status" }, h("h1", "It is not known how the cluster is")),
  h("p", "The figures below are old.")));

function tiles({ rates, latency, brokers }, history) {
  const all = (key) => brokers.map((broker) => broker[key]).filter((value) => value != null);
  const [logs, free] = [all("log_bytes"), all("disk_free_bytes")];
  return h("div.tiles",
    tile("Messages", short(rates?.records_in), "written each second", history,
      { records_in: "written" }),
    tile("Throughput", rate(rates?.bytes_in),
      legend([["c0", "in"], ["c1", `out ${rate(rates?.bytes_out)}`]]), history,
      { bytes_in: "in", bytes_out: "out" }),
    tile("Time to write", milliseconds(latency?.median_milliseconds),
      legend([["c0", "median"], ["c1", `p99 ${milliseconds(latency?.p99_milliseconds)}`]]),
      history, { latency_median: "median", latency_p99: "p99" }),
    tile("On disk", bytes(logs.length ? logs.reduce((a, b) => a + b) : null),
      `${bytes(free.length ? Math.min(...free) : null)} free on the fullest disk`, history,
      { log_bytes: "all replicas" }));
}

const busiest = (topics) => card("Busiest topics", h("a", { href: link("topics") }, "All topics"),
  topics.total === 0 ? firstSteps() : h("ul.rows", topics.rows.map((topic) =>
    h("li", { key: topic.name },
      h("a.name", { href: link("topic", { name: topic.name }) }, topic.name),
      sparkline(topic.recent_bytes_in), h("span.figure", rate(topic.rates?.bytes_in))))));

const lately = ({ events }) => card("Lately", h("a", { href: link("timeline") }, "Time line"),
  events.length === 0 ? empty("Nothing has happened") : h("ul.rows", events.map((event) =>
    h("li", { class: event.severity }, h("i.dot"),
      h("bdi.name", event.title, event.topic && !event.title.includes(event.topic)
        && `: ${event.topic}`),
      h("span.muted", moment(event.time))))));

export class OverviewView extends View {
  async load() {
    const [overview, history, topics, timeline] = await Promise.all([
      get("overview"), this.history(), optional("topics", { order: "rate", limit: 5 }, 8000),
      optional("timeline", { limit: 5 }, 14_000),
    ]);
    return { overview, history, topics, timeline };
  }

  render({ overview, history, topics, timeline }) {
    const size = `${count(overview.topic_count, "topic")} on `
      + count(overview.brokers.length, "broker");
    return [
      this.error || this.isLate ? noVerdict() : verdict(overview.judgement),
      heading(h("p.muted", size), this.spans()),
      tiles(overview, history),
      card("Brokers and controllers", null, h("cluster-map", { model: overview })),
      h("div.pair", topics && busiest(topics), timeline && lately(timeline)),
    ];
  }
}
customElements.define("overview-view", OverviewView);
