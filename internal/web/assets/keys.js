// The keyboard. The current row is the one with the focus, so that Tab and Enter continue from there.

const search = document.getElementById("search");
const help = document.getElementById("help");
const main = document.getElementById("main");

const visible = (element) => element.getClientRects().length > 0 && !element.parentNode.closest("details:not([open]) > :not(summary)");
const all = (selector, within = main) => [...within.querySelectorAll(selector)].filter(visible);
const controls = "a:not([tabindex='-1']), summary, button, select, input";
const rows = ".list tbody tr, .changes li, .versions li";

// position is the element with the focus, or else the one to which a link has scrolled.
const position = () => main.querySelector(":focus") ?? main.querySelector(":target") ?? document.body;

// step moves the focus to the next (1) or previous (-1) element that has a control.
function step(selector, direction) {
  const focused = position();
  const stops = all(selector).filter((stop) => stop.querySelector(controls));
  const inside = stops.findLastIndex((stop) => stop.contains(focused));
  const before = (stop) => focused.compareDocumentPosition(stop) & Node.DOCUMENT_POSITION_PRECEDING;
  const passed = stops.filter(before).length;
  const stop = stops[inside >= 0 ? inside + direction : passed + Math.min(direction, 0)];
  if (!stop) return;
  const shown = all(controls, stop);
  (shown.find((control) => !control.matches("input, h2 a")) ?? shown[0])?.focus({ preventScroll: true }); // a field would take the next key
  stop.scrollIntoView({ block: stop.matches(rows) ? "nearest" : "start" });
}

// firstRow leaves the search box for the best match.
export function firstRow() {
  search.blur();
  step(rows, 1);
}

// go follows the nearest link that matches.
function go(selector) {
  let around = position();
  while (around.parentElement && all(selector, around).length === 0) around = around.parentElement;
  all(selector, around)[0]?.click();
}

function stepBar(direction) {
  const bars = [...main.querySelectorAll(".chart a")];
  bars[bars.indexOf(document.activeElement) + direction]?.focus();
}

const sections = "section, aside, form";
const keys = {
  "/": () => search.select(),
  j: () => step(rows, 1),
  k: () => step(rows, -1),
  "]": () => step(sections, 1),
  "[": () => step(sections, -1),
  n: () => go("a[rel=next]"),
  p: () => go("a[rel=prev]"),
  u: () => history.back(),
  o: () => location.assign("./"),
  l: () => location.assign("objects"),
  c: () => document.getElementById("changes").click(),
  d: () => document.getElementById("diff")?.click(),
  y: () => document.getElementById("copy")?.click(),
  "?": () => help.showModal(),
};

// keysAt returns the keys that act where the focus is. The others keep their usual meaning.
function keysAt(target) {
  const leave = { Escape: () => target.blur() };
  if (target === search) return { ...leave, ArrowDown: firstRow, ...(search.value === "" && { "?": keys["?"] }) };
  if (target.matches("input")) return leave;
  if (target.matches("select")) return { "]": keys["]"], "[": keys["["], Enter: () => target.form.submit() };
  if (target.closest(".chart")) return { ...keys, ArrowLeft: () => stepBar(-1), ArrowRight: () => stepBar(1) };
  if (target.closest(rows)) return { ...keys, ArrowDown: keys.j, ArrowUp: keys.k };
  return keys;
}

addEventListener("keydown", (event) => {
  const bracket = event.altKey && "[]".includes(event.key); // many layouts type them with Alt or AltGr
  const modified = event.ctrlKey || event.metaKey || event.altKey;
  if (help.open || (modified && !bracket)) return;
  const action = keysAt(event.target)[event.key];
  if (!action) return;
  event.preventDefault();
  action();
});
