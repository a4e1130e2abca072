// Shows the page that the address names, and the login where there is one.

import { askSession, logOut, session } from "./api.js";
import { h, patch, visible } from "./dom.js";
import "./groups.js";
import "./messages.js";
import "./overview.js";
import "./timeline.js";
import "./topics.js";
import { link, View } from "./view.js";
import { sentence } from "./words.js";

const SECTIONS = {
  overview: "Overview", topics: "Topics", groups: "Groups", timeline: "Time line",
};
/** The other pages, and the sections that they belong to. */
const PAGES = { topic: "topics", messages: "topics", settings: "topics", group: "groups" };

const main = document.querySelector("main");
const root = document.documentElement;
const needsLogin = () => session.logins.length > 0 && !session.is_logged_in;

function drawTools() {
  const isDark = root.dataset.theme ? root.dataset.theme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  const button = (text, act) => h("button", {
    onclick: async () => {
      await act();
      drawTools();
    },
  }, text);
  patch(document.querySelector(".tools"),
    h("span.muted", session.user && [h("bdi", session.user), " at "], `broker ${session.broker}`),
    button(View.isPaused ? "Go on" : "Pause", () => {
      View.isPaused = root.classList.toggle("paused");
      if (View.isPaused) main.firstChild.draw?.();
      else main.firstChild.refresh?.();
    }),
    button(isDark ? "Light" : "Dark", () =>
      localStorage.setItem("theme", root.dataset.theme = isDark ? "light" : "dark")),
    session.is_logged_in && button("Log out", () => {
      logOut();
      show();
    }));
}

function loginForm() {
  const problem = h("div", { role: "alert" });
  const onsubmit = async (event) => {
    event.preventDefault();
    const { user, password, token } = Object.fromEntries(new FormData(event.target));
    try {
      await askSession("POST", token ? { token } : { user, password });
      show();
    } catch (error) {
      patch(problem, h("p.banner.bad", `${sentence(error.message)}.`));
    }
  };
  const field = (label, name, type, autocomplete) =>
    h("label.field", h("span", label), h("input", { name, type, autocomplete }));
  const hasPasswords = session.logins.includes("password");
  return h("form.card.login", { onsubmit }, h("h1", "Log in"),
    h("p.muted", "As you would with a Kafka client. You have the same rights here."),
    hasPasswords && [field("User", "user", "text", "username"),
      field("Password", "password", "password", "current-password")],
    session.logins.includes("token")
      && field(hasPasswords ? "Or a token" : "Token", "token", "password", "off"),
    problem, h("button.primary", "Log in"));
}

function show() {
  const [, asked, search] = location.hash.match(/^#\/(\w*)\??(.*)/s) ?? [];
  const page = Object.hasOwn(SECTIONS, asked) || Object.hasOwn(PAGES, asked) ? asked : "overview";
  const parameters = Object.fromEntries(new URLSearchParams(search));
  const section = PAGES[page] ?? page;
  document.title =
    `${visible(parameters.name ?? parameters.topic ?? SECTIONS[section])} · Martlet`;
  patch(document.querySelector("nav"), !needsLogin() && Object.entries(SECTIONS).map(
    ([name, text]) =>
      h("a", { href: link(name), "aria-current": name === section && "page" }, text)));
  drawTools();
  main.replaceChildren(
    needsLogin() ? loginForm() : Object.assign(h(`${page}-view`), { page, parameters }));
  main.querySelector("input")?.focus();
}

async function start() {
  try {
    await askSession();
    show();
  } catch (error) {
    main.replaceChildren(h("p.banner.bad", { role: "alert" }, `${sentence(error.message)}.`));
    setTimeout(start, 3000);
  }
}

if (localStorage.getItem("theme")) root.dataset.theme = localStorage.getItem("theme");
addEventListener("hashchange", () => {
  show();
  scrollTo(0, 0);
  main.focus({ preventScroll: true });
});
addEventListener("loggedout", () => {
  // Several requests of a page may be refused together.
  if (!(main.firstChild instanceof View)) return;
  main.replaceChildren();
  session.is_logged_in = false;
  start();
});
start();
