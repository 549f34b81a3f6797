// Keeps the page current. The server renders all of it: a refresh fetches the page again, and changes only what
// differs, so that the focus, the selection, open menus and typed text stay.

const main = () => document.getElementById("main");
const state = document.getElementById("state");

// The pages are in a directory with a random name, so all addresses are relative.
export const address = () => location.pathname + location.search;

// prepare adds what only works with JavaScript.
function prepare(page) {
  for (const button of page.querySelectorAll("#copy, #help-button")) button.hidden = false;
  // Browsers break lines after hyphens, which makes "--from" read as "-- from".
  const word = (textContent) => Object.assign(page.createElement("span"), { textContent, className: "word" });
  for (const line of page.querySelectorAll("#command, .plan span:is(.heading, .remark, .note)")) {
    line.replaceChildren(...line.textContent.split(/( )/).map((part) => (part.includes("-") ? word(part) : part)));
  }
  for (const word of page.querySelectorAll("main .word")) { // browsers do not wrap at dots and colons
    word.replaceChildren(...word.textContent.split(/(?=[.:])/).flatMap((part) => [part, page.createElement("wbr")]));
  }
}

// identity matches a node with its counterpart in the next rendering. Equal ones are matched in order.
function identity(node) {
  if (node.nodeType !== Node.ELEMENT_NODE) return "after " + (node.previousElementSibling && identity(node.previousElementSibling));
  if (node.matches("li, tr")) return node.nodeName + (node.id || node.querySelector("a")?.getAttribute("href"));
  return node.nodeName + (["id", "rel", "href", "value"].map((name) => node.getAttribute(name)).find(Boolean) ?? node.classList[0]);
}

// patchText replaces only the part that differs, because a selection within replaced text collapses.
function patchText(node, text) {
  const old = node.data;
  if (old === text) return;
  const shorter = Math.min(old.length, text.length);
  let same = 0;
  while (same < shorter && old[same] === text[same]) same++;
  let sameEnd = 0;
  while (same + sameEnd < shorter && old.at(-1 - sameEnd) === text.at(-1 - sameEnd)) sameEnd++;
  node.replaceData(same, old.length - same - sameEnd, text.slice(same, text.length - sameEnd));
}

// patch makes node equal to fresh, except that the reader decides which details are open.
function patch(node, fresh) {
  if (node.nodeType !== Node.ELEMENT_NODE) return patchText(node, fresh.data);
  for (const name of new Set([...node.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || value === node.getAttribute(name)) continue;
    if (value === null) node.removeAttribute(name);
    else node.setAttribute(name, value);
  }
  const unused = new Map();
  for (const child of node.childNodes) {
    const id = identity(child);
    if (!unused.has(id)) unused.set(id, []);
    unused.get(id).push(child);
  }
  const children = [...fresh.childNodes].map((child) => [child, identity(child)]).map(([child, id]) => {
    const old = unused.get(id)?.shift();
    if (old) patch(old, child);
    return old ?? child;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  arrange(node, children);
}

// arrange puts children in order. A node that moves loses the focus and the selection, so the others move around it.
function arrange(node, children) {
  const selection = getSelection();
  const held = [document.activeElement, ...(selection.isCollapsed ? [] : [selection.anchorNode, selection.focusNode])];
  const stays = (child) => held.some((target) => child.contains(target));
  let next = node.firstChild;
  for (const child of children) {
    if (stays(child)) {
      while (next && next !== child) {
        const passed = next;
        next = next.nextSibling;
        passed.remove(); // it returns at its place
      }
    }
    if (child === next) next = next.nextSibling;
    else node.insertBefore(child, next);
  }
}

// refocus returns a function that restores the focus. If its row has left the list, the nearest row gets it.
function refocus() {
  const focused = document.activeElement;
  const row = focused.closest("li, tr");
  const list = row?.parentNode;
  const position = list && [...list.children].indexOf(row);
  return () => {
    const nearest = list?.children[Math.min(position, list.children.length - 1)];
    const target = focused.isConnected ? focused : nearest?.querySelector("a, summary");
    if (target !== document.activeElement) target?.focus({ preventScroll: true });
  };
}

export let shown = address(); // what the page shows
let fetched = Date.now(); // when it was read
let current = Date.now(); // when it was last known to be up to date
let request = null; // in flight

// show fetches the current address. A later call cancels it.
export async function show() {
  request?.abort();
  const mine = (request = new AbortController());
  const wanted = address();
  try {
    const answer = await fetch(wanted, { signal: mine.signal });
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    if (!page.getElementById("main")) throw new Error(answer.statusText); // keelson web was started again
    prepare(page);
    const restore = refocus();
    if (wanted !== shown) main().replaceChildren(); // another page keeps nothing
    document.title = page.title;
    for (const part of ["nav", "#zone", "#main"]) patch(document.querySelector(part), page.querySelector(part));
    restore();
    shown = wanted;
    fetched = current = Date.now();
  } catch (error) {
    if (!mine.signal.aborted) console.warn(error); // poll reports an outage, and tries again
  } finally {
    if (request === mine) request = null;
  }
}

const pollInterval = 2000;
const pollTimeout = 5000;
const maxLag = 10000; // a page that may be older does not claim to be live
const maxAge = 30000; // the times on a page become outdated

function report(className, text) {
  state.className = className;
  patchText(state.firstChild, text);
}

let pausedUntil = 0; // a page that is slow to read is fetched less often, unless an outage was the reason
async function refresh() {
  const began = Date.now();
  if (request || began < pausedUntil) return;
  await show();
  pausedUntil = state.className === "lost" ? 0 : Date.now() + 9 * (Date.now() - began);
}

// ask returns what keelson web knows of the store, or null if it does not answer.
async function ask() {
  try {
    const answer = await fetch(main().dataset.url, { signal: AbortSignal.timeout(pollTimeout) });
    const outages = answer.headers.get("Keelson-Outages");
    return outages && { connected: answer.ok, outages, revision: await answer.text() };
  } catch {
    return null;
  }
}

async function poll() {
  const store = await ask();
  if (!store) {
    request?.abort(); // it may hang for good
    return report("lost", "no answer: does keelson web still run?");
  }
  const page = main().dataset;
  const still = page.still === "true"; // it reads the history, and a plan must not change while somebody reads it
  const broken = page.failed === "true" || page.outages !== store.outages || shown !== address();
  if (!store.connected) {
    if (!still && Date.now() - fetched > (page.failed === "true" ? maxLag : 0)) refresh(); // for the banner and Health
    return report("lost", "the server does not answer");
  }
  const behind = !still && page.revision !== store.revision;
  if (broken || behind || (!still && Date.now() - fetched > maxAge)) refresh();
  if (!broken && !behind) current = Date.now();
  if (still || broken || Date.now() - current > maxLag) report("", "as of " + page.read);
  else report("live", "live");
}

// follow polls while the page is visible. A hidden page stops claiming to be live.
async function follow() {
  if (document.hidden) report("", "as of " + main().dataset.read);
  else await poll();
  setTimeout(follow, pollInterval);
}

prepare(document);
if (main().dataset.live === "true") setTimeout(follow, pollInterval);
