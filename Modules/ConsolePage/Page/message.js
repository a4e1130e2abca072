// One message: a line in the list, and all of it when that is opened.

import { request } from "./api.js";
import { h, Picture } from "./dom.js";
import { choice, tag } from "./view.js";
import { bytes, moment, number } from "./words.js";

/** More would make a browser slow; the download has all. */
const SHOWN_BYTES_MAX = 256 * 1024;

/** For each outcome of a transaction: the tone of its tag, and what it means. */
const TRANSACTIONS = {
  committed: ["good", "Its transaction was committed."],
  aborted: ["bad", "Its transaction was aborted: readers of committed messages never get it."],
  open: ["warn", "When it was read, its transaction or an earlier one had not ended."],
  transaction: [null, "Written in a transaction. The leader has not told how that has ended."],
};

const raw = ({ text, base64 }) => text != null ? new TextEncoder().encode(text)
  : Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
const hex = (data) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

function preview(part, bytesMax = 48) {
  if (!part) return h("span.muted", "null");
  if (part.text == null) return h("span.muted", hex(raw(part).slice(0, bytesMax)));
  return part.text.slice(0, 300) || h("span.muted", "empty");
}

function dump(data) {
  const lines = [];
  for (let start = 0; start < data.length; start += 16) {
    const row = data.slice(start, start + 16);
    const letters = String.fromCharCode(...row).replace(/[^ -~]/g, "·");
    lines.push(`${start.toString(16).padStart(6, "0")}  ${hex(row).padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}

function isJSON(text) {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

/**
 * Cuts a long text into boxes, at the ends of lines where it can. Within one box, the time that a
 * browser needs for accents and changes of direction grows with the square of their number.
 */
function pieces(text) {
  if (text.length <= 1000 || !/[^\0-\u02ff]/.test(text)) return text;
  return text.match(/.{1,1000}$|.{0,1000}\n|.{1,1000}/gsu).map((piece) => h("span.piece", piece));
}

/** Indents and colours JSON token by token: parsing it would round long numbers. */
function indented(text) {
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g);
  if (tokens.length > 20_000) return pieces(text);
  let depth = 0;
  const line = (change) => "\n" + "  ".repeat(Math.min(20, depth += change));
  return tokens.map((token, place) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    if (token === ",") return token + line(0);
    if (token === ":") return ": ";
    const kind = tokens[place + 1] === ":" ? "c0" : token[0] === '"' ? "c1" : "c2";
    return h("bdi.token", { class: kind }, pieces(token));
  });
}

export function save(blob, name) {
  const href = URL.createObjectURL(blob);
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** Model: `{part: "key" or "value", shown, topic, partition, offset}`. */
class MessagePart extends Picture {
  #form;
  #whole;
  #error;

  async #fetch(use) {
    const { topic, partition, offset, part } = this.model;
    try {
      const response = await request("GET", "download", { topic, partition, offset, part });
      await use(await response.blob(), `${topic}-${partition}-${offset}.${part}`);
      this.#error = null;
    } catch (error) {
      this.#error = error.message;
    }
    this.draw();
  }

  render({ part, shown }) {
    const data = this.#whole ?? raw(shown);
    const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(data);
    const forms = { ...(isJSON(text) && { json: "JSON" }), text: "Text", bytes: "Bytes" };
    const form = this.#form ?? (shown.text == null ? "bytes" : Object.keys(forms)[0]);
    const title = part === "key" ? "Key" : "Value";
    const more = async (blob) => {
      this.#whole = new Uint8Array(await blob.slice(0, SHOWN_BYTES_MAX).arrayBuffer());
    };
    const isCut = data.length < shown.size;
    return [
      h("div.heading",
        h("h3", title, h("span.muted", isCut && `the first ${bytes(data.length)} of `,
          bytes(shown.size))),
        h("div.controls",
          isCut && !this.#whole && h("button", { onclick: () => this.#fetch(more) }, "Show more"),
          choice(`${title} as`, forms, form, (chosen) => {
            this.#form = chosen;
            this.draw();
          }),
          h("button", { onclick: () => this.#fetch(save) }, "Download"))),
      this.#error && h("p.banner.bad", { role: "alert" }, this.#error),
      h("pre", { tabindex: 0, class: form },
        form === "json" ? indented(text) : form === "bytes" ? dump(data) : pieces(text)),
    ];
  }
}
customElements.define("message-part", MessagePart);

/** Model: a message of the API, and its `topic`. */
class MessageRow extends Picture {
  #isOpen = false;
  #drawn;

  draw() {
    // Nothing else of a message changes, and a list holds hundreds.
    const state = `${this.#isOpen} ${this.model.transaction}`;
    if (this.#drawn !== state) super.draw();
    this.#drawn = state;
  }

  render(message) {
    const { topic, partition, offset, key, value, headers, header_count: headerCount } = message;
    const outcome = message.is_transactional && (message.transaction ?? "transaction");
    const [tone, meaning] = TRANSACTIONS[outcome] ?? [];
    const ontoggle = ({ target }) => {
      this.#isOpen = target.open;
      this.draw();
    };
    const part = (name) => message[name] && h("message-part",
      { model: { part: name, shown: message[name], topic, partition, offset } });
    return h("details", { ontoggle },
      h("summary", h("time.muted", moment(message.time)),
        h("span.muted", `${partition} · ${number(offset)}`),
        h("bdi.key", key && preview(key)), h("bdi.preview",
          outcome && [tag(outcome, tone), " "], preview(value))),
      this.#isOpen && h("div.opened",
        h("div", part("value") ?? h("p.muted", "No value: this is a tombstone.")),
        h("div", part("key") ?? h("p.muted", "No key."),
          headerCount > 0 && h("div",
            h("h3", "Headers", headerCount > headers.length
              && h("span.muted", `the first ${headers.length} of ${number(headerCount)}`)),
            h("dl.headers", headers.map((header) => h("div", h("dt", h("bdi", header.name)),
              h("dd", h("bdi", preview(header.value, Infinity)), header.value?.is_cut && "…"))))),
          meaning && h("p.muted", meaning))));
  }
}
customElements.define("message-row", MessageRow);
