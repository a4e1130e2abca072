// The messages of a topic: leaf through them, search them, follow new ones, write one.

import { askSession, get, request, session } from "./api.js";
import { h } from "./dom.js";
import { save } from "./message.js";
import { topicHeading } from "./topics.js";
import { empty, View } from "./view.js";
import { count, lastArgument, number, sentence } from "./words.js";

const ROWS_MAX = 500;
/** So many partitions does the broker read together. */
const PARTITIONS_MAX = 100;
const STARTS = {
  newest: "Newest first", oldest: "Oldest first", offset: "From offset", time: "From time",
};

const field = (label, input) => h("label.field", h("span", label), input);
const partitionField = (placeholder, value) =>
  field("Partition", h("input", { type: "number", name: "partition", min: 0, placeholder, value }));

/** What was left out stays so; only a partition that could not be asked is tried again. */
const lasting = (gaps) => gaps.filter((gap) => !/^(No leader|Partition \d+ cannot)/.test(gap));
const joined = (old, fresh) => [...new Set([...old.slice(0, 13), ...fresh])];

/** One cursor of several, such as `0:17,1:4`; for each partition the last one counts. */
const overlaid = (...cursors) => [...new Map(cursors.filter(Boolean)
  .flatMap((cursor) => cursor.split(","))
  .map((place) => [parseInt(place), place])).values()].join();

export class MessagesView extends View {
  interval = 2000;
  #isLive = true;
  #start;
  #notice;
  #isWriting = false;

  get #isNewest() { return (this.parameters.start ?? "newest") === "newest"; }

  #ask(more) {
    const { topic, partition, search } = this.parameters;
    return get("messages",
      { topic, partition, search, order: this.#isNewest ? "newest" : "oldest", ...more });
  }

  /** The first page; after that, what has come since. */
  async load() {
    const { start, at } = this.parameters;
    const old = this.data;
    // Where a partition had no leader, nobody knows from where on its messages are new.
    const isPartial = old?.partitions_silent > 0;
    // Only reading a message again tells how its transaction has ended.
    const hasOpen = this.#isNewest && old?.messages.some((one) => one.transaction === "open");
    // Empty partitions fill the places that are left, and a message may come to any other one.
    const hasRoom = this.#isNewest && old?.partitions_read >= PARTITIONS_MAX
      && /:0(,|$)/.test(old.ends);
    const readsAgain = (isPartial || hasOpen || hasRoom) && this.#isLive && !this.parameters.search;
    // Older pages have pushed the newest messages out: new ones would stand above a hole.
    const hasHole = old?.isCut && this.#isNewest && this.#isLive;
    if (!old || old.isOutdated || readsAgain || hasHole) {
      const from = { offset: { offset: at ?? 0 }, time: { time: Date.parse(at) || 0 } }[start];
      return this.#ask(from);
    }
    if (!this.#isNewest || !this.#isLive) return old;
    const fresh = await this.#ask({ after: old.ends });
    // The topic was deleted and created again.
    if (fresh.topic_id !== old.topic_id) return this.#ask();
    const gaps = joined(lasting(old.gaps), fresh.gaps);
    // A leader has just gone: the same is asked again.
    if (fresh.next && fresh.gaps.length && !fresh.records_read) return { ...old, gaps };
    // More has come than a page holds: the list begins anew, so that it has no holes.
    // Its cursor lacks the partitions that have no further new messages, but these have old ones.
    if (fresh.next && !this.parameters.search) {
      return { ...fresh, next: overlaid(old.ends, fresh.next) };
    }
    const messages = [...fresh.messages, ...old.messages];
    // What is pushed out of the list belongs to the next page.
    const pushedOut = messages.slice(ROWS_MAX).reverse()
      .map(({ partition, offset }) => `${partition}:${offset + 1}`);
    return {
      ...old, messages: messages.slice(0, ROWS_MAX), ends: fresh.ends, gaps,
      next: overlaid(old.next, ...pushedOut) || null,
      records_read: old.records_read + fresh.records_read,
      skipped: (old.skipped ?? 0) + fresh.offsets_left,
    };
  }

  async #more() {
    this.#isLive = false;
    // An answer that is on its way would not have what is added here.
    await this.refresh();
    const old = this.data;
    try {
      const page = await this.#ask({ cursor: old.next });
      if (this.data !== old || old.isOutdated) return;
      old.isOutdated = page.topic_id !== old.topic_id;
      if (old.isOutdated) return this.refresh();
      this.data = {
        ...page, ends: old.ends, partitions_read: old.partitions_read,
        // A partition that had no leader for the first page is in no cursor.
        partitions_silent: old.partitions_silent,
        gaps: joined(old.partitions_silent ? old.gaps : lasting(old.gaps), page.gaps),
        records_read: old.records_read + page.records_read,
        messages: [...old.messages, ...page.messages].slice(-ROWS_MAX),
        isCut: old.isCut || old.messages.length + page.messages.length > ROWS_MAX,
      };
    } catch (error) {
      this.error = error;
    }
    this.draw();
  }

  #follow(isLive) {
    this.#isLive = isLive;
    this.draw();
  }

  #searchForm() {
    const { start = "newest", at, partition, search } = this.parameters;
    const chosen = this.#start ?? start;
    const onsubmit = (event) => {
      event.preventDefault();
      const given = new FormData(event.target);
      if (this.data) this.data.isOutdated = true;
      this.change(Object.fromEntries(
        ["start", "at", "partition", "search"].map((name) => [name, given.get(name) || null])));
    };
    const onchange = ({ target }) => {
      this.#start = target.value;
      this.draw();
      if (["newest", "oldest"].includes(target.value)) target.form.requestSubmit();
    };
    const place = { name: "at", required: true, value: chosen === start && at };
    return h("form.controls.search", { onsubmit, role: "search" },
      field("Search in keys, values and headers",
        h("input", { type: "search", name: "search", value: search, maxlength: 200 })),
      partitionField("all", partition),
      field("Start", h("select", { name: "start", onchange }, Object.entries(STARTS).map(
        ([value, text]) => h("option", { value, selected: value === start }, text)))),
      chosen === "offset"
        && field("Offset", h("input", { ...place, key: 1, type: "number", min: 0 })),
      chosen === "time"
        && field("Time", h("input", { ...place, key: 2, type: "datetime-local", step: 1 })),
      h("button", "Show"));
  }

  async #write(form) {
    const given = Object.fromEntries(new FormData(form));
    const headers = given.headers.split("\n").filter((line) => line.trim()).map((line) => {
      const [name, ...value] = line.split("=");
      return { name, value: value.length ? value.join("=") : null };
    });
    this.#isWriting = true;
    this.#notice = [null, "Writing…"];
    this.draw();
    let isSent = false;
    try {
      await askSession();
      isSent = true;
      const { partition, offset } = await (await request("POST", "messages", {}, {
        topic: this.parameters.topic, key: given.key || null, value: given.value, headers,
        partition: given.partition ? Number(given.partition) : null,
      })).json();
      this.#notice = ["good", offset < 0
        ? `The message waits. It appears in partition ${partition} when it is delivered.`
        : `Written to partition ${partition} at offset ${offset}.`];
    } catch (error) {
      const doubt = isSent && !error.status ? " The message may have been written, or not." : "";
      this.#notice = ["bad", `${sentence(error.message)}.${doubt}`];
    }
    this.#isWriting = false;
    this.#isLive = true;
    this.draw();
    // A page that was left must not begin to ask again.
    if (this.isConnected) this.refresh();
  }

  #writeForm() {
    const onsubmit = (event) => {
      event.preventDefault();
      this.#write(event.target);
    };
    // A write may be over before the second half of a double click.
    const onclick = (event) => { if (event.detail > 1) event.preventDefault(); };
    return h("details.card.write", h("summary.strong", "Write a message"),
      session.writers === "nobody"
        ? h("p", "This page only reads. Set ", h("code", "console.produce: true"),
          " in the broker's settings, or run ",
          h("code", `echo hello | martlet produce ${lastArgument(this.parameters.topic)}`))
        : h("form", { onsubmit },
          field("Value", h("textarea", { name: "value", rows: 3 })),
          h("div.controls", field("Key", h("input", { name: "key", placeholder: "none" })),
            field("Headers, NAME=VALUE on each line", h("textarea", { name: "headers", rows: 1 })),
            partitionField("any"),
            h("button.primary", { disabled: this.#isWriting, onclick }, "Write")),
          h("div", { role: "status" },
            this.#notice && h("p.banner", { class: this.#notice[0] }, this.#notice[1]))));
  }

  renderWithout() {
    // Who may not read may still have the right to write.
    const mayWrite = this.error.status === 403 && session.writers === "entitled";
    return [
      topicHeading(this.parameters.topic, "messages"), this.#searchForm(),
      mayWrite && this.#writeForm(),
    ];
  }

  render({ messages, next, gaps, skipped, records_read: read, partitions_read: partitions }) {
    const { topic, search } = this.parameters;
    const download = () => save(
      new Blob(messages.map((message) => `${JSON.stringify(message)}\n`)), `${topic}.jsonl`);
    const account = [
      count(messages.length, "message"), search && `found among ${number(read)}`,
      partitions >= PARTITIONS_MAX && `in ${PARTITIONS_MAX} partitions, the most at a time`,
      skipped > 0 && `(${number(skipped)} came too fast to be searched)`,
    ].filter(Boolean).join(" ");
    const nothing = gaps.length ? "No messages could be read" : "No messages here yet";
    // Who reads a message does not want it to move away.
    const onclick = ({ target }) => { if (target.closest("summary")) this.#follow(false); };
    return [
      topicHeading(topic, "messages"), this.#searchForm(), this.#writeForm(),
      gaps.map((gap) => h("p.banner.warn", gap)),
      h("section.card",
        h("div.heading", h("h2", account), h("div.controls",
          this.#isNewest && h("button.live", {
            "aria-pressed": String(this.#isLive), onclick: () => this.#follow(!this.#isLive),
          }, h("i.dot"), "Live"),
          messages.length > 0 && h("button", { onclick: download }, "Download the list"))),
        messages.length === 0 ? empty(search ? "Nothing found so far" : nothing)
          : h("div.columns", { "aria-hidden": "true" },
            ["Time", "Partition · offset", "Key", "Value"].map((name) => h("span", name))),
        h("div.messages", { key: "list", onclick }, messages.map((message) => h("message-row", {
          key: `${this.data.topic_id} ${message.partition} ${message.offset} ${message.time}`,
          model: { ...message, topic },
        }))),
        next && h("div.pager", h("button", { onclick: () => this.#more() },
          search ? "Search further" : this.#isNewest ? "Older messages" : "Newer messages"))),
    ];
  }
}
customElements.define("messages-view", MessagesView);
