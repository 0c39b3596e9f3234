// Chromium, which reaches no host but this machine, and pages that note all that must not happen.

import { chromium } from "playwright-core";

import { thalweg } from "./shop.mjs";

export const NODE = process.env.THALWEG_ENDPOINT;
export const CONSOLE = `http://${NODE}/console/`;
const PATIENCE_MS = 120_000;

export function launch() {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: [
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      "--host-resolver-rules=MAP rebound.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ],
  });
}

/** A page without a session. `faults` gets errors, breaches of the policy, dialogs, and requests that leave `folder`. */
export async function newPage(browser, options = {}, folder = CONSOLE) {
  const context = await browser.newContext({ baseURL: folder, ...options });
  context.setDefaultTimeout(PATIENCE_MS);
  const [page, faults] = [await context.newPage(), []];
  page.on("pageerror", (error) => faults.push(error.message));
  page.on("dialog", (dialog) => faults.push(`dialog: ${dialog.message()}`));
  page.on("console", (line) => /status of \d+/.test(line.text()) || faults.push(line.text()));
  page.on("request", (request) => request.url().startsWith(folder) || request.url().startsWith("blob:") || faults.push(`request: ${request.url()}`));
  return { page, faults };
}

/** Logs in as `thalweg console` does, if the cluster requires a key. */
export async function logIn(page, folder = CONSOLE) {
  const [address] = await thalweg(["console", "--print", "--url", folder]);
  await page.goto(address, { waitUntil: "commit" });
  await page.getByRole("heading", { name: "Streams", exact: true }).waitFor();
  return address;
}
