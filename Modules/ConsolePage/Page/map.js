// Controllers and brokers, their replicas, and what moves between them.

import { h, patch, Picture } from "./dom.js";
import { legend, link, meter, tag } from "./view.js";
import { bytes, count, number, rate } from "./words.js";

const SQUARES_MAX = 96;

/** How many replicas of each kind a broker has. */
function replicas(broker) {
  if (!broker.is_up) return { away: broker.replicas };
  const { leaders, replicas_coming: coming } = broker;
  const behind = Math.max(0, broker.replicas_behind - coming);
  const others = Math.max(0, broker.replicas - leaders - behind - coming);
  return { leader: leaders, follower: others, behind, coming };
}

function brokerNode(broker, perSquare) {
  const { id, is_up: isUp, rates, disk_total_bytes: disk, disk_free_bytes: free } = broker;
  const used = 1 - free / disk;
  const squares = Object.entries(replicas(broker)).map(([kind, amount]) =>
    Array.from({ length: Math.ceil(amount / perSquare) }, () => h("i.swatch", { class: kind })));
  const tone = !isUp ? "bad" : broker.remarks.length || broker.replicas_behind ? "warn" : "good";
  // A broker that is only not reached from here has a remark that says so.
  const isAway = !isUp && !broker.remarks.length;
  return h("li.node", { key: id, class: tone, "data-broker": id },
    h("div.heading", h("h3", h("i.dot"), `Broker ${id}`),
      isAway ? tag("away", "bad") : h("bdi.muted", broker.rack ?? broker.address ?? "")),
    h("div.squares", { "aria-hidden": "true" }, squares),
    h("p", isUp ? `Leads ${number(broker.leaders)} of its ${count(broker.replicas, "replica")}`
      : `${count(broker.replicas, "replica")} out of reach`),
    h("div.tags",
      isUp && broker.replicas_behind > 0 && tag(`${number(broker.replicas_behind)} behind`, "warn"),
      broker.replicas_coming > 0 && tag(`${number(broker.replicas_coming)} coming`),
      broker.replicas_going > 0 && tag(`${number(broker.replicas_going)} going`),
      broker.is_leaving && tag("leaves the cluster"),
      broker.remarks.map((remark) => tag(remark, "warn"))),
    isUp && h("dl.facts",
      h("div", h("dt", "In"), h("dd", rate(rates?.bytes_in))),
      h("div", h("dt", "Out"), h("dd", rate(rates?.bytes_out))),
      h("div", h("dt", "Disk free"),
        h("dd", bytes(free), disk > 0 && meter(1 - used, used > 0.9 ? "warn" : null)))));
}

function controllerNode(controller) {
  const { id, is_up: isUp, entries_behind: behind } = controller;
  const role = !isUp ? "away" : controller.is_leader ? "leads" : !controller.is_voter ? "learns"
    : behind > 0 ? `${number(behind)} behind` : "votes";
  return h("li.pill", {
    key: id, class: `${isUp ? "good" : "bad"} ${controller.is_leader ? "leads" : ""}`,
  }, h("i.dot"), h("b", `Controller ${id}`), h("span.muted", role));
}

/** Model: the API's overview. */
class ClusterMap extends Picture {
  #resizes = new ResizeObserver(() => this.#connect());
  #wires = h("svg.wires", { "aria-hidden": "true" });
  #nodes = h("div");

  connectedCallback() {
    this.append(this.#wires, this.#nodes);
    this.#resizes.observe(this);
    this.draw();
  }

  disconnectedCallback() { this.#resizes.disconnect(); }

  draw() {
    const { brokers, controllers, moves, move_count: moveCount, judgement } = this.model;
    // Who sees only a part of the cluster has not asked for them.
    const absent = judgement.state === "unknown" ? "The controllers are not shown"
      : "No leading controller is known";
    const most = Math.max(1, ...brokers.map((broker) => broker.replicas));
    const perSquare = [1, 2, 5, 10, 20, 50, 100, 200, 500].find((n) => most / n <= SQUARES_MAX)
      ?? Math.ceil(most / SQUARES_MAX);
    patch(this.#nodes,
      h("ul.controllers", { "aria-label": "Controllers" }, controllers.length
        ? controllers.map(controllerNode) : h("li.pill", absent)),
      h("ul.brokers", { "aria-label": "Brokers" }, brokers.map((b) => brokerNode(b, perSquare))),
      legend([
        ["leader", "leader"], ["follower", "follower"], ["behind", "behind"],
        moveCount > 0 && ["coming", "being filled"], ["away", "away"],
        ["none", `A square is ${perSquare > 1 ? `up to ${perSquare} replicas` : "a replica"}.`],
      ]),
      moveCount > 0 && h("div.tags.moves", h("b", `${count(moveCount, "partition")} on the move:`),
        moves.slice(0, 6).map(({ topic, partition, adding, removing }) =>
          h("a.tag", { href: link("topic", { name: topic }) }, `${topic} ${partition}: `,
            removing.length > 0 && `from ${removing} `, adding.length > 0 && `to ${adding}`))));
    this.#connect();
  }

  /** Draws the lines between the nodes, wherever the layout has put these. */
  #connect() {
    const origin = this.getBoundingClientRect();
    const place = (selector) => {
      const box = this.querySelector(selector)?.getBoundingClientRect();
      return box && {
        x: box.left + box.width / 2 - origin.left, top: box.top - origin.top,
        bottom: box.bottom - origin.top,
      };
    };
    const broker = (id) => place(`[data-broker="${id}"]`);
    const [leader, first] = [place(".leads"), place(".node")];
    const heartbeats = this.model.brokers.map(({ id, is_up: isUp }) => {
      const to = broker(id);
      if (!leader || to.top !== first.top) return null;
      const middle = (leader.bottom + to.top) / 2;
      return h("path", {
        class: isUp ? "beat" : "broken",
        d: `M${to.x},${to.top}C${to.x},${middle} ${leader.x},${middle} `
          + `${leader.x},${leader.bottom}`,
      });
    });
    const ways = new Set(this.model.moves.flatMap(({ adding, removing }) =>
      removing.flatMap((from) => adding.map((to) => `${from} ${to}`))));
    const moves = [...ways].map((way) => {
      const [from, to] = way.split(" ").map(broker);
      return from && to && h("path.move", {
        d: `M${from.x},${from.bottom}C${from.x},${from.bottom + 36} ${to.x},${to.bottom + 36} `
          + `${to.x},${to.bottom}`,
      });
    });
    patch(this.#wires, heartbeats, moves);
  }
}
customElements.define("cluster-map", ClusterMap);
