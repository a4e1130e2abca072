// What all pages share: asking again and again while somebody looks, and some small parts.

import { optional, query } from "./api.js";
import { h, patch } from "./dom.js";
import { clock, number, sentence } from "./words.js";

/** The address of a page. */
export const link = (page, parameters = {}) => `#/${page}?${query(parameters)}`.replace(/\?$/, "");

/** A page: `load()` asks the broker, `render(data)` draws the answer, `renderWithout()` none. */
export class View extends HTMLElement {
  static isPaused = false;
  /** Milliseconds from an answer to the next question. */
  interval = 3000;
  /** Whether the broker has let a question wait so long that what is shown may be wrong. */
  isLate = false;
  #timer;
  #round = 0;
  #wake = () => { if (!document.hidden && !View.isPaused) this.refresh(); };

  connectedCallback() {
    document.addEventListener("visibilitychange", this.#wake);
    this.refresh();
  }

  disconnectedCallback() {
    document.removeEventListener("visibilitychange", this.#wake);
    clearTimeout(this.#timer);
    this.#round++;
  }

  async refresh() {
    clearTimeout(this.#timer);
    const [round, start] = [++this.#round, Date.now()];
    this.#timer = setTimeout(() => {
      this.isLate = true;
      this.draw();
    }, 5000);
    const result = await this.load().then(
      (data) => ({ data, error: null, time: Date.now() }), (error) => ({ error }));
    if (round !== this.#round) return;
    clearTimeout(this.#timer);
    Object.assign(this, result, { isLate: false });
    // A large cluster, whose answers take long, is asked less often.
    const pause = Math.max(this.interval, Math.min(10_000, 10 * (Date.now() - start)));
    this.#timer = setTimeout(this.#wake, result.error ? this.interval : pause);
    this.draw();
  }

  draw() {
    const { data, error } = this;
    const isGone = [403, 404].includes(error?.status);
    const since = data && !isGone ? ` This is how it was at ${clock(this.time)}.` : "";
    const advice = error?.status === 0 ? " Any other broker has the same page." : "";
    patch(this,
      error && h("p.banner.bad", { role: "alert" }, `${sentence(error.message)}.${since}${advice}`),
      !error && this.isLate
        && h("p.banner.warn", { role: "alert" }, `No answer has come for some seconds.${since}`),
      !error && !this.isLate && View.isPaused
        && h("p.banner.warn", { role: "status" }, `The page is paused.${since}`),
      h("div.page", { class: (error || this.isLate) && !isGone ? "stale" : null },
        data && !isGone ? this.render(data) : error && this.renderWithout?.()));
  }

  /** Changes parameters of the address, and stays on the page. */
  change(parameters) {
    Object.assign(this.parameters, parameters);
    history.replaceState(null, "", link(this.page, this.parameters));
    return this.refresh();
  }

  /** The history of the cluster, a topic or a group, over the span that the visitor has chosen. */
  history(subject = {}) {
    const span = this.parameters.span ?? "minutes";
    return optional("history", { ...subject, span }, span === "minutes" ? 5000 : 30_000);
  }

  spans() {
    return this.choice("span", "Time span", { minutes: "10 min", hour: "Hour", day: "Day" });
  }

  /** Buttons that set a parameter; the first one is the default. */
  choice(name, label, options) {
    return choice(label, options, this.parameters[name] ?? Object.keys(options)[0],
      (value) => this.change({ [name]: value, offset: null }));
  }

  filter(label) {
    let timer;
    const oninput = ({ target }) => {
      clearTimeout(timer);
      timer = setTimeout(() => {
        if (this.isConnected) this.change({ matching: target.value || null, offset: null });
      }, 150);
    };
    return h("input", {
      type: "search", placeholder: label, "aria-label": label, oninput,
      value: this.parameters.matching,
    });
  }

  /** Buttons that leaf through a long list. */
  pager({ rows, offset, total }, size = 50) {
    if (total <= size && !offset) return null;
    const last = Math.max(0, Math.ceil(total / size) - 1) * size;
    const button = (text, to) => {
      const target = Math.min(Math.max(0, to), last);
      return h("button", {
        "aria-disabled": String(target === offset), onclick: () => this.change({ offset: target }),
      }, text);
    };
    return h("div.pager",
      h("span.muted",
        `${number(offset + 1)}–${number(offset + rows.length)} of ${number(total)}`),
      button("First", 0), button("Back", offset - size), button("Next", offset + size),
      button("Last", last));
  }
}

export const choice = (label, options, chosen, choose) =>
  h("div.choice", { role: "group", "aria-label": label },
    Object.entries(options).map(([value, text]) => h("button", {
      type: "button", "aria-pressed": String(value === chosen), onclick: () => choose(value),
    }, text)));

export const heading = (title, ...tools) =>
  h("div.heading", title, h("div.controls", tools));

export const card = (title, tools, ...content) =>
  h("section.card", { key: title }, heading(h("h2", title), tools), content);

const COMMAND =
  /\b((?:martlet|systemctl|journalctl) [a-z-].*?)(?= there\b| says\b|[;)]|[.,](?: |$)|$)/m;

/** An advice, in which the commands are set apart. */
export const withCode = (text) =>
  text.split(COMMAND).map((part, place) => place % 2 ? h("code", part) : part);

export const tag = (text, tone) => h("span.tag", { class: tone }, text);

export const empty = (title, ...more) => h("div.empty", h("p.strong", title), more);

export const legend = (entries) => h("ul.legend", entries.filter(Boolean).map(([kind, text]) =>
  h("li", h("i.swatch", { class: kind }), h("bdi", text))));

/** The class that gives the nth line or group its colour. */
export const colour = (place) => `c${place % 8}`;

export const meter = (share, tone) => h("span.meter", { class: tone, "aria-hidden": "true" },
  h("i", { style: `width: ${Math.min(100, share * 100 || 0)}%` }));

/** A table whose cells know their column, so that a phone can show each row as a card. */
export const table = (columns, rows) => h("table",
  h("thead", h("tr", columns.map((name) => h("th", { scope: "col" }, name)))),
  h("tbody", rows.map(([key, ...cells]) => h("tr", { key }, cells.map((cell, place) =>
    place ? h("td", { "data-label": columns[place] }, cell) : h("th", { scope: "row" }, cell))))));
