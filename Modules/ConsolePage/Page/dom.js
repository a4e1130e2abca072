// Makes elements, and changes a tree into another one. No text ever becomes HTML here.

const SVG = new Set(["svg", "path", "circle", "line", "text", "g"]);
// These would turn the direction of what follows, or hide. They are shown by their numbers.
const INVISIBLE =
  /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/g;

export const visible = (text) => String(text).replace(INVISIBLE, (letter) =>
  `‹U+${letter.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}›`);

/**
 * An element, such as `h("a.button", {href, onclick}, "Go")`. The attributes may be left out.
 * Among them, `model` is handed to a web component, and `key` tells rows of a list apart.
 */
export function h(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = SVG.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [key, value] of Object.entries(attributes)) {
    if (value == null || value === false) continue;
    if (key === "class") classes.push(value);
    else if (key === "style") element.style.cssText = value;
    else if (key === "model" || key === "key" || key.startsWith("on")) element[key] = value;
    else element.setAttribute(key, value === true ? "" : value);
  }
  if (classes.length) element.setAttribute("class", classes.join(" "));
  for (const node of nodes(children)) element.append(node);
  return element;
}

const nodes = (children) => children.flat(Infinity)
  .filter((child) => child != null && child !== false)
  .map((child) => child instanceof Node ? child : new Text(visible(child)));

const HANDLERS = ["onclick", "oninput", "onchange", "onsubmit", "ontoggle"];

/** Gives an element new children. What is alike stays, with its focus, scrolling and selection. */
export function patch(parent, ...children) {
  const wanted = nodes(children);
  const kind = (node) => `${node.nodeName} ${node.key ?? ""}`;
  const old = new Map();
  for (const node of parent.childNodes) {
    if (!old.has(kind(node))) old.set(kind(node), []);
    old.get(kind(node)).push(node);
  }
  const kept = wanted.map((node) => update(old.get(kind(node))?.shift(), node));
  for (const node of [...old.values()].flat()) node.remove();
  let place = parent.firstChild;
  for (const node of kept) {
    if (node === place) place = place.nextSibling;
    else parent.insertBefore(node, place);
  }
}

function update(old, fresh) {
  if (!old) return fresh;
  if (old instanceof Text) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return old;
  }
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    // The visitor decides what is open.
    if (name === "open" || value === old.getAttribute(name)) continue;
    if (name === "style") old.style.cssText = fresh.style.cssText;
    else if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  for (const name of HANDLERS) old[name] = fresh[name];
  if (old instanceof Picture) old.model = fresh.model;
  else patch(old, [...fresh.childNodes]);
  return old;
}

/** A web component that draws its `model`. */
export class Picture extends HTMLElement {
  #model;
  get model() { return this.#model; }
  set model(model) {
    this.#model = model;
    if (this.isConnected) this.draw();
  }
  connectedCallback() { this.draw(); }
  draw() { patch(this, this.render(this.#model)); }
}
