// Refreshes the page periodically. The server has already escaped all text, so this script only swaps in the new elements.
"use strict";

const pauseMillis = 2000;
const timeoutMillis = 20000;

async function refresh() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(timeoutMillis) });
  if (!response.ok) throw new Error(response.statusText);
  const next = new DOMParser().parseFromString(await response.text(), "text/html");
  const scrolled = [...document.querySelectorAll(".scroll")].map((table) => table.scrollLeft);
  document.querySelector("main").replaceChildren(...next.querySelector("main").children);
  document.querySelectorAll(".scroll").forEach((table, i) => (table.scrollLeft = scrolled[i] ?? 0));
  document.title = next.title;
}

async function run() {
  // Skip hidden tabs, and do not refresh while text is selected, which would clear the selection.
  if (!document.hidden && getSelection().isCollapsed) {
    const stale = document.getElementById("stale");
    await refresh().then(() => (stale.hidden = true), () => (stale.hidden = false));
  }
  setTimeout(run, pauseMillis);
}

setTimeout(run, pauseMillis);
