// The script of all pages. Only the video player needs it: it refreshes, shows local times, reads out charts and copies.
// Holds: it makes no markup from text. Whole nodes come from the server's documents, and text goes into `textContent`.

const FOLLOWED_ROWS_MAX = 200;
const REFRESH_TIMEOUT_MS = 45_000;

/** @type {number | undefined} The step that the charts read out. */
let chosenStep;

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
  for (const tick of content.querySelectorAll("[data-at]")) {
    tick.textContent = localTime(new Date(Number(tick.getAttribute("data-at"))), false).slice(11, 11 + tick.textContent.length);
  }
  readOut(content);
}

/** @param {Element} chart */
function valuesOf(chart) {
  return (chart.getAttribute("data-values") ?? "").split("|");
}

/**
 * Shows the chosen step in all charts, which have the same times.
 * @param {ParentNode} content
 */
function readOut(content) {
  for (const chart of content.querySelectorAll(".chart")) {
    const values = valuesOf(chart);
    const step = Math.min(chosenStep ?? 0, values.length - 1);
    const at = new Date(Number(chart.getAttribute("data-start")) + step * Number(chart.getAttribute("data-step")));
    chart.classList.toggle("is-read", chosenStep !== undefined);
    chart.querySelector("output")?.replaceChildren(chosenStep === undefined ? "" : `${values[step]} at ${localTime(at, false).slice(11)}`);
    for (const end of ["x1", "x2"]) chart.querySelector(".cursor")?.setAttribute(end, `${((step + 0.5) * 100) / values.length}%`);
  }
}

/**
 * Chooses a step by the pointer or the arrow keys.
 * @param {PointerEvent | KeyboardEvent} event
 */
function chooseStep(event) {
  const chart = event.target instanceof Element ? event.target.closest(".chart") : null;
  const box = chart?.querySelector(".plot")?.getBoundingClientRect();
  let step;
  if (chart && box) {
    const steps = valuesOf(chart).length;
    if (event instanceof PointerEvent) step = Math.floor(((event.clientX - box.left) / box.width) * steps);
    else if (event.key === "ArrowLeft") step = (chosenStep ?? steps) - 1;
    else if (event.key === "ArrowRight") step = (chosenStep ?? steps) + 1;
    if (step !== undefined) step = Math.max(0, Math.min(step, steps - 1));
  }
  if (step === chosenStep) return;
  chosenStep = step;
  readOut(document);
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
  if (!fresh) return "The node is not responding.";
  if (fresh.querySelector(".login")) return "Your session has ended: reload the page.";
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

/**
 * Fetches a record of which the list has only a line.
 * @param {Event} event
 */
async function unfold({ target }) {
  const link = target instanceof HTMLDetailsElement && target.open && target.querySelector(".rest a");
  if (!(link instanceof HTMLAnchorElement)) return;
  const page = (await request(new URL(link.href))).responseXML;
  const parts = [...(page?.querySelectorAll(".data, .data + .caption") ?? [])];
  if (parts.length > 0) link.parentElement?.replaceWith(...parts);
  else link.parentElement?.replaceChildren(link, `: ${page?.querySelector("#error")?.textContent ?? "it could not be fetched."}`);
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

/** Loads the player, if the page has one. A page that waits for video is refreshed until it has. */
async function loadPlayer() {
  const player = document.getElementById("player");
  if (player) (await import(`./${player.dataset["script"]}`)).start(player, localTime);
}

const main = document.querySelector("main");
document.documentElement.classList.add("has-script");
document.addEventListener("click", (event) => void copy(event));
document.addEventListener("toggle", (event) => void unfold(event), true);
document.addEventListener("pointermove", chooseStep);
document.addEventListener("pointerdown", chooseStep);
document.addEventListener("keydown", chooseStep);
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
  void keepFresh(main).then(loadPlayer);
}
