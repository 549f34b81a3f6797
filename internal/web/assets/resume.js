"use strict";
// Leads a browser that has logged in from a bookmark or the bare address to the secret path of its
// cookie. Unlike cookies, localStorage is not shared with other ports.

const dir = localStorage.getItem("dir");
if (dir && dir !== "/" && location.pathname.lastIndexOf("/") === 0) {
  const login = new URLSearchParams(location.search).has("token");
  location.replace(login ? dir : dir + location.pathname.slice(1) + location.search + location.hash);
}
