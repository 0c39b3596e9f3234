// Prints how long the console takes from the request for its video page to the first picture, as a line of JSON for each time.
// node first-picture.mjs http://127.0.0.1:4567/console/ STREAM TIME...     where TIME is what the page takes, such as -90min
// If the cluster requires a key, `thalweg console` logs in: set THALWEG_BIN, and what that command needs.

/* global document */
import assert from "node:assert/strict";

import { launch, logIn, newPage } from "./browser.mjs";

const [address, stream, ...times] = process.argv.slice(2);
assert.ok(times.length > 0, "usage: node first-picture.mjs CONSOLE_URL STREAM TIME...");
const folder = address.replace(/\/?$/, "/");

/** Runs in the page, whose clock begins with the navigation. */
function noteFirstPicture() {
  const note = () => (globalThis.firstPictureMs = performance.now());
  document.addEventListener("DOMContentLoaded", () => document.querySelector("video")?.requestVideoFrameCallback(note));
}

const browser = await launch();
try {
  const { page } = await newPage(browser, {}, folder);
  await page.addInitScript(noteFirstPicture);
  await page.goto("./");
  if (await page.locator(".login").count()) await logIn(page, folder);
  for (const at of times) {
    await page.goto(`video?${new URLSearchParams({ stream, at })}`);
    const ending = await page.waitForFunction(() => globalThis.firstPictureMs ?? (document.querySelector("#trouble") ?? document.body).textContent);
    const outcome = await ending.jsonValue();
    assert.equal(typeof outcome, "number", `no picture at ${at}: ${outcome}`);
    console.log(JSON.stringify({ at, first_picture_ms: Math.round(outcome) }));
  }
} finally {
  await browser.close();
}
