"use strict";
// The keyboard, search as you type, and live changes. The server renders all of it: what
// is new is fetched as a page, and its main part takes the place of the old one.

const search = document.getElementById("search");
const help = document.getElementById("help");
const state = document.getElementById("state");
const main = () => document.getElementById("main");
const lines = () => [...main().querySelectorAll(".list tbody tr, .changes li, .versions li")].filter((l) => l.querySelector("a") && !l.closest("details:not([open])"));
// The pages are in a directory with a random name, so all addresses are relative.
const pageName = () => location.pathname.split("/").pop();
let selected = -1;

function select(n) {
  const all = lines();
  selected = Math.max(-1, Math.min(n, all.length - 1));
  all.forEach((line, i) => line.classList.toggle("selected", i === selected));
  if (selected >= 0) all[selected].scrollIntoView({ block: "nearest" });
}

let latest = 0; // an older answer must not replace a newer one
async function show(url, keep) {
  const mine = ++latest;
  const answer = await fetch(url);
  const page = new DOMParser().parseFromString(await answer.text(), "text/html");
  const fresh = page.getElementById("main");
  if (mine !== latest) return;
  if (!fresh) throw new Error(answer.statusText); // keelson web was started again
  const line = lines()[selected];
  const at = line && line.querySelector("a").href;
  document.title = page.title;
  document.querySelector("nav").replaceWith(page.querySelector("nav"));
  document.getElementById("zone").replaceWith(page.getElementById("zone"));
  for (const old of main().querySelectorAll("details")) page.getElementById(old.id)?.toggleAttribute("open", old.open);
  main().replaceWith(document.adoptNode(fresh));
  prepare();
  select(keep && at ? lines().findIndex((l) => l.querySelector("a").href === at) : -1);
}

// prepare shows what only works with JavaScript.
function prepare() {
  const copy = document.getElementById("copy");
  if (copy) {
    copy.hidden = false;
    copy.addEventListener("click", copyCommand);
  }
  // Browsers break lines after hyphens, which makes "--from" read as "-- from".
  const word = (textContent) => Object.assign(document.createElement("span"), { textContent, className: "word" });
  for (const line of main().querySelectorAll("#command, .plan span:is(.heading, .remark, .note)")) {
    line.replaceChildren(...line.textContent.split(/( )/).map((part) => (part.includes("-") ? word(part) : part)));
  }
  for (const filter of main().querySelectorAll("select")) {
    filter.form.querySelector("button").hidden = !filter.form.querySelector("label input");
    filter.addEventListener("change", () => filter.form.submit());
  }
  for (const word of main().querySelectorAll(".word")) { // browsers do not wrap at dots and colons
    word.replaceChildren(...word.textContent.split(/(?=[.:])/).flatMap((part) => [part, document.createElement("wbr")]));
  }
  const button = document.getElementById("help-button");
  button.hidden = false;
  button.addEventListener("click", () => help.showModal());
}

async function copyCommand() {
  const command = document.getElementById("command");
  if (!command) return;
  const button = document.getElementById("copy");
  try {
    await navigator.clipboard.writeText(command.textContent);
    button.textContent = "Copied";
  } catch {
    // Without TLS, browsers offer the clipboard API only on localhost.
    getSelection().selectAllChildren(command);
    button.textContent = document.execCommand("copy") ? "Copied" : "Copy the selected text";
  }
}

let typing = 0;
search.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => {
    const namespace = new URLSearchParams(location.search).get("namespace") || "";
    const url = "objects?" + new URLSearchParams({ q: search.value, namespace });
    if (pageName() === "objects") history.replaceState(null, "", url);
    else history.pushState(null, "", url);
    show(url).catch(lost);
  }, 120);
});
search.form.addEventListener("submit", (event) => {
  if (pageName() !== "objects") return;
  event.preventDefault(); // it is there already
  search.blur();
  select(0);
});
addEventListener("popstate", () => location.reload());

const go = (selector) => {
  const link = main().querySelector(selector);
  if (link) link.click();
};
const keys = {
  "/": () => search.select(),
  j: () => select(selected + 1),
  ArrowDown: () => select(selected + 1),
  k: () => select(Math.max(selected - 1, 0)),
  ArrowUp: () => select(Math.max(selected - 1, 0)),
  Enter: () => selected >= 0 && lines()[selected].querySelector("a").click(),
  n: () => go("a[rel=next]"),
  p: () => go("a[rel=prev]"),
  u: () => history.back(),
  o: () => location.assign("./"),
  l: () => location.assign("objects"),
  c: () => document.getElementById("changes").click(),
  d: () => go("#diff"),
  y: () => copyCommand(),
  "?": () => help.showModal(),
};
addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || help.open || event.target.closest("select, main input")) return;
  if (event.target === search) {
    if (event.key === "Escape") search.blur();
    if (event.key === "ArrowDown") {
      event.preventDefault();
      search.blur();
      select(0);
    }
    return;
  }
  const action = keys[event.key];
  if (!action || (event.key === "Enter" && event.target.closest("a, button, summary"))) return;
  event.preventDefault();
  action();
});

function lost() {
  state.className = "lost";
  state.textContent = "no answer: does keelson web still run?";
}

// A page is fetched again when the store, or its object, has changed, and now and then
// for the times on it.
let shown = Date.now();
async function follow() {
  const { page, live, url, revision } = main().dataset;
  if (live !== "true" || document.hidden || getSelection().toString()) return;
  const answer = await fetch(url);
  if (answer.status === 403) return lost();
  if (answer.ok !== (state.className === "live")) shown = 0; // the banner and Health must follow
  state.className = answer.ok ? "live" : "lost";
  state.textContent = answer.ok ? "live" : "the server does not answer";
  if (page === "timeline") return; // it reads the history, and a plan must not change while it is read
  if (document.activeElement.closest("select")) return; // replacing it would close its menu
  if ((await answer.text()) === revision && Date.now() - shown < 30000) return;
  shown = Date.now();
  await show(location.href, true);
}
setInterval(() => follow().catch(lost), 2000);

prepare();
const zone = Intl.DateTimeFormat().resolvedOptions().timeZone + "|" + -new Date().getTimezoneOffset();
document.cookie = `keelson-zone=${zone}; SameSite=Strict`;
if (main().dataset.zone !== zone) show(location.href).catch(lost);
if (pageName() === "") search.focus();
localStorage.setItem("dir", new URL("./", location).pathname); // for resume.js
