// What the pages do with JavaScript: search as you type, buttons, filters and the time zone.

import { firstRow } from "./keys.js";
import { address, show, shown } from "./live.js";

const search = document.getElementById("search");

let typing = 0;
function find() {
  clearTimeout(typing);
  const namespace = new URLSearchParams(location.search).get("namespace") || "";
  const url = "objects?" + new URLSearchParams({ q: search.value, namespace });
  if (location.pathname.endsWith("/objects")) history.replaceState(null, "", url);
  else history.pushState(null, "", url);
  scrollTo(0, 0);
  return show();
}
search.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(find, 120);
});
search.form.addEventListener("submit", async (event) => {
  event.preventDefault();
  await find();
  firstRow();
});
addEventListener("popstate", () => address() !== shown && location.reload());

async function copyCommand(button) {
  const command = document.getElementById("command");
  try {
    await navigator.clipboard.writeText(command.textContent);
    button.textContent = "Copied";
  } catch {
    // Without TLS, browsers offer the clipboard API only on localhost.
    getSelection().selectAllChildren(command);
    button.textContent = document.execCommand("copy") ? "Copied" : "Copy the selected text";
  }
}
addEventListener("click", ({ target }) => {
  if (target.id === "copy") copyCommand(target);
  if (target.id === "help-button") document.getElementById("help").showModal();
});

// A choice with the pointer applies a filter. Keys pass through other choices on the way, so they need Enter.
let pointing = false;
addEventListener("pointerdown", () => (pointing = true));
addEventListener("keydown", () => (pointing = false));
addEventListener("change", ({ target }) => pointing && target.matches("select") && target.form.submit());

const zone = Intl.DateTimeFormat().resolvedOptions().timeZone + "|" + -new Date().getTimezoneOffset();
document.cookie = `keelson-zone=${zone}; SameSite=Strict`;
if (document.getElementById("main").dataset.zone !== zone) show();
localStorage.setItem("dir", new URL("./", location).pathname); // for resume.js
