// The one script of the console. Every page works without it: it refreshes, shows local times, draws curves and copies.
// Holds: it makes no markup from text. Whole nodes come from the server's documents, and text goes into `textContent`.

const CURVE_POINTS_MAX = 60;
const FOLLOWED_ROWS_MAX = 200;
const REFRESH_TIMEOUT_MS = 45_000;

/** @type {Map<string, number[]>} The values that each curve has had since the page was opened. */
const curves = new Map();

/**
 * @param {Date} date
 * @param {boolean} isExact
 * @returns {string} Such as `2026-12-20 12:00:00`, in the viewer's time zone.
 */
function localTime(date, isExact) {
  const shifted = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return shifted.toISOString().replace("T", " ").slice(0, isExact ? 23 : 19);
}

/**
 * Adds what only the browser knows to the content of a page.
 * @param {Element} content
 */
function enrich(content) {
  for (const time of content.querySelectorAll("time")) {
    time.textContent = localTime(new Date(time.dateTime), time.classList.contains("exact"));
    time.title = time.dateTime;
  }
  for (const zone of content.querySelectorAll("input[name=zone]")) {
    zone.setAttribute("value", String(-new Date().getTimezoneOffset()));
  }
  for (const curve of content.querySelectorAll("[data-curve]")) {
    const name = curve.getAttribute("data-curve") ?? "";
    const values = [...(curves.get(name) ?? []), Number(curve.getAttribute("data-value"))].slice(-CURVE_POINTS_MAX);
    curves.set(name, values);
    const [step, top] = [100 / Math.max(values.length - 1, 1), Math.max(...values) || 1];
    const points = values.map((value, place) => `${place * step},${24 - (value / top) * 24}`);
    curve.firstElementChild?.setAttribute("points", points.join(" "));
  }
}

/**
 * Makes `old` like `fresh`, and keeps its nodes where it can, so that focus, selection and typed text stay.
 * @param {ChildNode} old
 * @param {ChildNode} fresh
 */
function update(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element && old.tagName === fresh.tagName)) {
    old.replaceWith(fresh);
    return;
  }
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const [olds, freshes] = [[...old.childNodes], [...fresh.childNodes]];
  freshes.forEach((child, place) => (olds[place] ? update(olds[place], child) : old.append(child)));
  for (const child of olds.slice(freshes.length)) child.remove();
}

/**
 * Adds the records that are new. The ids of rows sort as their records do.
 * @param {Element} list
 * @param {Element} fresh
 */
function follow(list, fresh) {
  const body = list.querySelector("tbody");
  if (!body) return;
  for (const row of fresh.querySelectorAll("tbody tr")) {
    if (document.getElementById(row.id)) continue;
    body.insertBefore(row, [...body.rows].find((other) => other.id < row.id) ?? null);
  }
  for (const row of [...body.rows].slice(FOLLOWED_ROWS_MAX)) row.remove();
  list.setAttribute("data-since", fresh.getAttribute("data-since") ?? "");
}

/**
 * `fetch` would give text, and the page's policy lets no script parse that.
 * @param {URL} address
 * @returns {Promise<XMLHttpRequest>}
 */
function request(address) {
  return new Promise((resolve) => {
    const call = new XMLHttpRequest();
    call.open("GET", address);
    call.responseType = "document";
    call.timeout = REFRESH_TIMEOUT_MS;
    call.setRequestHeader("x-refresh", "1");
    call.addEventListener("loadend", () => resolve(call));
    call.send();
  });
}

/**
 * @param {HTMLElement} main
 * @returns {Promise<string | undefined>} Why the page could not be refreshed.
 */
async function refresh(main) {
  const [address, list] = [new URL(location.href), main.querySelector("[data-since]")];
  if (list) address.searchParams.set("since", list.getAttribute("data-since") ?? "");
  const call = await request(address);
  const fresh = call.responseXML?.querySelector("main");
  if (!fresh) return "The node does not answer.";
  if (fresh.querySelector(".login")) return "Your session has ended: load the page again.";
  const error = fresh.querySelector("#error");
  if (error) return error.textContent;
  enrich(fresh);
  const freshList = fresh.querySelector("[data-since]");
  if (list && freshList) follow(list, freshList);
  else update(main, fresh);
  return undefined;
}

/** @param {HTMLElement} main */
async function keepFresh(main) {
  const stale = document.getElementById("stale");
  let refreshed = new Date();
  while (stale && main.dataset["refresh"]) {
    await new Promise((resolve) => setTimeout(resolve, Number(main.dataset["refresh"]) * 1000));
    if (document.hidden) continue;
    const failure = await refresh(main);
    if (failure === undefined) refreshed = new Date();
    const text = failure === undefined ? "" : `Not refreshed since ${localTime(refreshed, false).slice(11)}. ${failure}`;
    if (stale.textContent !== text) stale.textContent = text;
  }
}

/** @param {MouseEvent} event */
async function copy({ target }) {
  const command = target instanceof HTMLElement && target.matches(".copy") && target.previousElementSibling;
  if (!command) return;
  try {
    await navigator.clipboard.writeText(command.textContent);
    target.textContent = "Copied";
  } catch {
    // Without TLS there is no clipboard, except on the viewer's own machine.
    getSelection()?.selectAllChildren(command);
    target.textContent = "Press Ctrl+C";
  }
  setTimeout(() => (target.textContent = "Copy"), 2000);
}

/** Logs in with the code that `thalweg console` has put into the fragment, which no server's log has. */
function logInByCode() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  const field = document.querySelector("#login [name=code]");
  if (code === null) return;
  history.replaceState(null, "", location.pathname + location.search);
  if (!(field instanceof HTMLInputElement)) return;
  field.value = code;
  field.form?.submit();
}

const main = document.querySelector("main");
document.documentElement.classList.add("has-script");
document.addEventListener("click", (event) => void copy(event));
// A plan that was made for other values must not be confirmed.
document.addEventListener("input", () => document.getElementById("plan")?.remove());
addEventListener("hashchange", logInByCode);
logInByCode();
if (main) {
  enrich(main);
  const zone = new Intl.DateTimeFormat("en", { timeZoneName: "shortOffset" }).format().split(" ").at(-1) ?? "";
  document.getElementById("zone")?.replaceChildren(`Times in ${zone.replace("GMT", "UTC")}`);
  // The notice about a change is not part of the link.
  const address = new URL(location.href);
  if (address.searchParams.has("done")) {
    address.searchParams.delete("done");
    history.replaceState(null, "", address);
  }
  void keepFresh(main);
}
