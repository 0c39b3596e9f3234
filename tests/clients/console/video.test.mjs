// Video in a real browser: the console's player and clips, and Chromium's own player for HLS. The cluster is a new one of
// `thalweg dev --auth`. With SCREENSHOTS=FOLDER it saves pictures of the pages: light, dark and narrow.

/* global document, MediaSource, MutationObserver, OffscreenCanvas */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer, get } from "node:http";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import axe from "axe-core";

import { CONSOLE, NODE, launch, logIn, newPage } from "./browser.mjs";
import { FRAMES_PER_S, camera, film, pictures } from "./films.mjs";
import { eventually, thalweg } from "./shop.mjs";

const ZONE = "Asia/Kolkata";
const DOWNLOADS_MAX = 4;
const run = promisify(execFile);

let browser, page, faults, stopCamera;
/** The stream `door` has three red seconds, a gap that contains this time, and three blue seconds. */
let red, inGap, blue;

/** Runs in each page: plays faster, and keeps what the page has said, which a slow test would miss. */
function observe() {
  globalThis.said = new Set();
  const keep = () => document.querySelectorAll(".screen .note, #state").forEach((note) => globalThis.said.add(note.textContent));
  new MutationObserver(keep).observe(document, { childList: true, subtree: true });
  document.addEventListener("play", ({ target }) => (target.playbackRate = document.URL.includes("at=") ? 3 : 1), true);
}

const put = (stream, file) => thalweg(`video put ${stream} --timeout 2m`, file);

before(async () => {
  // A new cluster takes video when it has raised its feature level.
  await eventually(() => thalweg("stream create yard --video --timeout 2m"));
  stopCamera = camera("yard", "lime");
  [red, blue] = await Promise.all([film({ seconds: 3 }), film({ seconds: 3, colour: "blue" })]);
  await put("door", red);
  inGap = Date.now() + 1_500;
  const gap = sleep(4_500).then(() => put("door", blue));
  browser = await launch();
  ({ page, faults } = await newPage(browser, { timezoneId: ZONE }));
  await page.addInitScript(observe);
  await logIn(page);
  await gap;
});

after(async () => {
  stopCamera?.();
  await browser?.close();
});

/** A test after which the shared page must have had no fault. */
function promise(name, body) {
  test(name, async () => {
    // The player of the last test would go on with its requests.
    await page.goto("about:blank");
    await body();
    assert.deepEqual(faults.splice(0).filter((fault) => !fault.includes("net::ERR_FAILED")), []);
  });
}

const link = (name) => page.getByRole("link", { name, exact: true }).first();
const button = (name) => page.getByRole("button", { name, exact: true });
const ofVideo = (read) => page.locator("video").evaluate(read);
const hasSaid = (wanted) => page.waitForFunction((wanted) => [...globalThis.said].some((text) => wanted.test(text)), wanted);
const playsUntil = (seconds) => page.waitForFunction((seconds) => document.querySelector("video")?.currentTime >= seconds, seconds);
const clock = (ms) => new Date(ms).toLocaleString("sv", { timeZone: ZONE });
const timeOf = (address) => Date.parse(new URL(address, CONSOLE).searchParams.get("at"));

function showsColour(colour) {
  const isShown = (channel) => {
    const video = document.querySelector("video");
    const canvas = new OffscreenCanvas(8, 8).getContext("2d", { willReadFrequently: true });
    if (video) canvas.drawImage(video, 0, 0);
    return canvas.getImageData(4, 4, 1, 1).data[channel] > 180;
  };
  return page.waitForFunction(isShown, ["red", "lime", "blue"].indexOf(colour), { polling: 50 });
}

async function download(trigger) {
  const [file] = await Promise.all([page.waitForEvent("download"), trigger.click()]);
  return { name: file.suggestedFilename(), pictures: await pictures(await file.path()) };
}

async function looksRight(name) {
  const folder = process.env.SCREENSHOTS;
  const screenshot = (look) => folder && page.screenshot({ path: `${folder}/video-${name}-${look}.png`, fullPage: true, caret: "initial" });
  await page.evaluate(axe.source);
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate("axe.run({ preload: false })");
    assert.deepEqual(violations.map(({ id, nodes }) => `${colorScheme}: ${id} at ${nodes[0].html}`), []);
    await screenshot(colorScheme);
  }
  await page.setViewportSize({ width: 390, height: 800 });
  assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 390);
  await screenshot("narrow");
  await page.setViewportSize({ width: 1280, height: 720 });
}

promise("a video stream leads to its live picture, and offers no split and no record", async () => {
  await page.goto("./");
  assert.equal(await page.getByRole("rowheader", { name: "yard" }).textContent(), "yard video");
  await link("yard").click();
  await link("Watch the video").waitFor();
  assert.equal(await page.getByRole("link", { name: /Scale|Put a record|Records/ }).count(), 0);
  assert.doesNotMatch(await (await page.request.get("shard?stream=yard&shard=0")).text(), /Split/);
  assert.match(await (await page.request.get("change?action=put&stream=yard")).text(), /is a video stream/);
  await link("Watch the video").click();
  const opened = Date.now();
  await showsColour("lime");
  await hasSaid(/^live$/);
  await eventually(async () => assert.ok(timeOf(await page.locator("#shown").getAttribute("href")) > opened));
});

async function hlsUrl(request) {
  const [key] = await thalweg("admin access-key create --allow read");
  const signed = ["--aws-sigv4", "aws:amz:us-east-1:kinesisvideo", "--user", `${key.id}:${key.secret}`, "-H", "content-type: application/json"];
  const call = ["-sS", "--fail-with-body", "--noproxy", "127.0.0.1", ...signed, "-d", JSON.stringify(request), `http://${NODE}/getHLSStreamingSessionURL`];
  return JSON.parse((await eventually(() => run("curl", call))).stdout).HLSStreamingSessionURL;
}

/** A page of another origin with a video element. */
async function otherSite() {
  const site = createServer((_, answer) => answer.setHeader("content-type", "text/html").end("<video muted autoplay></video>"));
  await once(site.listen(0, "127.0.0.1"), "listening");
  after(() => site.close().closeAllConnections());
  const { page: viewer } = await newPage(browser);
  await viewer.goto(`http://127.0.0.1:${site.address().port}`);
  return viewer;
}

promise("Chromium's own player plays HLS, on demand across a gap and live", async () => {
  const play = async (request) => {
    const url = await hlsUrl(request);
    const viewer = await otherSite();
    await viewer.locator("video").evaluate((video, src) => void (video.src = src), url);
    // A live playlist has five seconds, so the player has to fetch it again.
    await viewer.waitForFunction(() => {
      const { error, ended, played } = document.querySelector("video");
      if (error) throw new Error(error.message);
      return ended || (played.length > 0 && played.end(played.length - 1) - played.start(0) > 6.5);
    });
    const outcome = await viewer.locator("video").evaluate((video) => ({ ended: video.ended, frames: video.getVideoPlaybackQuality().totalVideoFrames }));
    await viewer.context().close();
    return outcome;
  };
  const TimestampRange = { StartTimestamp: inGap / 1000 - 600, EndTimestamp: Date.now() / 1000 };
  const [recorded, live] = await Promise.all([
    play({ StreamName: "door", PlaybackMode: "ON_DEMAND", HLSFragmentSelector: { FragmentSelectorType: "SERVER_TIMESTAMP", TimestampRange } }),
    play({ StreamName: "yard" }),
  ]);
  assert.deepEqual(recorded, { ended: true, frames: 6 * FRAMES_PER_S });
  assert.ok(!live.ended && live.frames > 5 * FRAMES_PER_S, JSON.stringify(live));
  stopCamera();
});

promise("hls.js continues when the resolution changes, and when audio is switched on and off", async () => {
  const kinds = [{ soundSeconds: 0 }, { soundSeconds: 0, size: "128x96" }, {}, { soundSeconds: 0, colour: "blue" }];
  const [first, ...later] = await Promise.all(kinds.map((kind) => film({ seconds: 3, ...kind })));
  await put("changing", first);
  const live = await hlsUrl({ StreamName: "changing", MaxMediaPlaylistFragmentResults: 20 });
  await put("changing", Buffer.concat(later));
  const TimestampRange = { StartTimestamp: inGap / 1000 - 600, EndTimestamp: Date.now() / 1000 };
  const recorded = await hlsUrl({ StreamName: "changing", PlaybackMode: "ON_DEMAND", HLSFragmentSelector: { TimestampRange } });
  for (const url of [live, recorded]) {
    const viewer = await otherSite();
    await viewer.addScriptTag({ path: "node_modules/hls.js/dist/hls.min.js" });
    await viewer.locator("video").evaluate((video, url) => {
      const player = new globalThis.Hls({ startPosition: 0 });
      player.on("hlsError", (_, { fatal, details }) => (globalThis.failure ||= (fatal || /Append/.test(details)) && details));
      player.loadSource(url);
      player.attachMedia(video);
      video.playbackRate = 3;
    }, url);
    await viewer.waitForFunction(() => globalThis.failure || document.querySelector("video").currentTime > 11);
    assert.equal((await viewer.evaluate("globalThis.failure")) || "", "");
    await viewer.context().close();
  }
});

promise("the player and a clip start at the key frame before their time", async () => {
  const file = await film({ seconds: 24, soundSeconds: 0, size: "32x32", keySeconds: 30 });
  await put("rare", file);
  const { newest } = (await thalweg("video ls")).find(({ stream }) => stream === "rare");
  await page.goto(`video?stream=rare&at=${newest}`);
  await playsUntil(20);
  await showsColour("red");
  assert.deepEqual(await pictures(await (await page.request.get(`clip?stream=rare&from=${newest}&for=1s`)).body()), await pictures(file));
});

promise("it plays every picture across fragments, a gap and failed requests", async () => {
  await page.route(/video-segment.*sequence=2/, (route) => route.abort(), { times: 1 });
  await page.route(/video-fragments/, (route) => route.fulfill({ status: 503, contentType: "text/plain", body: "no leader" }), { times: 1 });
  await page.goto("video?stream=door&at=oldest");
  await hasSaid(/^no leader. The player keeps trying/);
  await hasSaid(/^Skipped a gap of \d+ s before/);
  await page.waitForFunction(() => document.querySelector("video").ended);
  await showsColour("blue");
  assert.equal(await ofVideo((video) => video.getVideoPlaybackQuality().totalVideoFrames), 6 * FRAMES_PER_S);
  assert.equal(await page.locator("#trouble").textContent(), "");
  await looksRight("player");
});

promise("a time of the viewer's day and the bar choose the picture, and the address leads to it", async () => {
  await page.goto("video?stream=door&at=teatime");
  await page.getByText("is not a valid time").waitFor();
  await page.getByLabel("Time").fill(clock(inGap).slice(11));
  await button("Show").click();
  await hasSaid(new RegExp(`^There is no video at ${clock(inGap)}. The next video starts at`));
  await showsColour("blue");
  assert.equal(timeOf(page.url()), inGap - (inGap % 1000));
  await button("Pause").click();
  await page.getByRole("slider").press("Home");
  await showsColour("red");
  const oldest = Number(await page.getByRole("slider").getAttribute("min"));
  assert.equal(timeOf(page.url()), oldest);
  assert.equal(await page.locator("#shown").textContent(), clock(oldest));
  assert.ok((await page.locator(".command").first().textContent()).includes(`--from ${new Date(oldest).toISOString()}`));
  const { stdout } = await run("node", ["first-picture.mjs", CONSOLE, "door", String(oldest + 500)]);
  assert.ok(JSON.parse(stdout).first_picture_ms > 0);
});

promise("a clip has the pictures that were sent", async () => {
  await page.goto("video?stream=door&at=oldest");
  await page.getByLabel("Length").fill("10min");
  const clip = await download(button("Download"));
  assert.match(clip.name, /^door-\d{8}T\d{6}Z\.mp4$/);
  assert.deepEqual(clip.pictures, [...(await pictures(red)), ...(await pictures(blue))]);
  assert.deepEqual(await download(button("Download for editing")), clip);
  await page.getByLabel("From").fill(clock(inGap));
  assert.deepEqual((await download(button("Download"))).pictures, clip.pictures.slice(3 * FRAMES_PER_S));
  for (const [fields, reason] of [["from=-5h&for=1s", /no video with a key frame in that time range/], ["from=-5h&for=2h", /at most 1h/], ["from=now&for=1s", /in the past/]]) {
    const answer = await page.request.get(`clip?stream=door&${fields}`);
    assert.equal(answer.status(), 400);
    assert.match(await answer.text(), reason);
  }
});

promise("a silent camera is said, and shown again when it sends", async () => {
  stopCamera();
  await page.goto("video?stream=yard");
  await hasSaid(/^No video has arrived since/);
  await showsColour("lime");
  await put("yard", blue);
  await showsColour("blue");
});

promise("an empty stream says how to fill it; other codecs and missing sound do not stop the player", async () => {
  await thalweg("stream create mixed --video --timeout 2m");
  await page.goto("video?stream=mixed&at=oldest");
  assert.match(await page.locator(".command").first().textContent(), /^ffmpeg .* \| thalweg video put mixed --endpoint/);
  await looksRight("empty");
  const kinds = [{ seconds: 4, soundSeconds: 1 }, { seconds: 1, codec: "vp8" }, { seconds: 2, colour: "blue", size: "128x96", soundSeconds: 0 }];
  const files = await Promise.all(kinds.map(film));
  await put("mixed", files[0]);
  await playsUntil(3.5);
  await put("mixed", files[1]);
  await hasSaid(/V_VP8.* not played.*Download a clip/);
  await put("mixed", files[2]);
  await showsColour("blue");
  await page.goto("clip?stream=mixed&from=oldest&for=1h");
  await page.getByText("the clip is split into 3 files").waitFor();
  for (const [index, extension] of [".mp4", ".mkv", ".mp4"].entries()) {
    const clip = await download(page.getByRole("link", { name: "Download from" }).nth(index));
    assert.deepEqual([clip.name.slice(-4), clip.pictures], [extension, await pictures(files[index])]);
  }
});

promise("pictures are not skipped while the sound pauses", async () => {
  await put("hushed", Buffer.concat([await film({ seconds: 4, soundSeconds: 1 }), blue]));
  await page.addInitScript(() => document.addEventListener("seeking", () => (globalThis.hasSkipped = true), true));
  await page.goto("video?stream=hushed&at=oldest");
  await showsColour("blue");
  assert.equal(await page.evaluate("globalThis.hasSkipped"), undefined);
});

promise("a browser without H.265 says so, and gets the clip", async () => {
  const file = await film({ seconds: 2, codec: "h265" });
  await put("hevc", file);
  await page.goto("video?stream=hevc&at=oldest");
  // Chromium has the codec if the graphics card has it.
  if (await page.evaluate(() => MediaSource.isTypeSupported('video/mp4; codecs="hvc1.1.6.L30.90"'))) await showsColour("red");
  else await hasSaid(/cannot play this video in H.265 and AAC. Download a clip/);
  assert.deepEqual((await download(button("Download"))).pictures, await pictures(file));
});

promise("the buffer is bounded on both sides of the picture, and a damaged fragment is skipped", async () => {
  await put("long", await film({ seconds: 60, soundSeconds: 0 }));
  await page.route(/video-segment/, (route) => route.fulfill({ body: "\0\0\0\x10moofdamaged!" }), { times: 1 });
  await page.goto("video?stream=long&at=oldest");
  await hasSaid(/cannot be decoded, and is skipped/);
  await playsUntil(0.1);
  await page.waitForFunction(() => document.querySelector("video").buffered.start(0) > 1);
  assert.ok((await ofVideo((video) => video.buffered.end(0) - video.currentTime)) < 32);
});

promise("downloads are bounded, and one that fails does not look complete", async () => {
  // More than the buffers of a connection take.
  const noise = await film({ seconds: 2, size: "640x480", soundSeconds: 0, filter: "noise=alls=100:allf=t" });
  await put("large", Buffer.concat(Array(Math.ceil(20e6 / noise.length)).fill(noise)));
  const cookie = (await page.context().cookies()).map(({ name, value }) => `${name}=${value}`).join("; ");
  const begin = async () => (await once(get(`${CONSOLE}clip?stream=large&from=oldest&for=1h`, { headers: { cookie } }), "response"))[0];
  const stalled = await Promise.all(Array.from({ length: DOWNLOADS_MAX }, begin));
  assert.deepEqual(stalled.map(({ statusCode }) => statusCode), Array(DOWNLOADS_MAX).fill(200));
  const another = () => page.request.get("clip?stream=door&from=oldest&for=1h");
  assert.match(await (await another()).text(), /already sending 4 clips/);
  stalled.pop().destroy();
  await eventually(async () => assert.ok((await another()).ok()));
  await thalweg("stream delete large --yes --timeout 2m");
  await Promise.all(stalled.map((answer) => assert.rejects(answer.toArray(), /aborted/)));
});

test("video needs the right to read records, and ends with the key", async () => {
  const asked = [];
  page.on("request", (request) => request.url().includes("/video-") && asked.push(request.url()));
  await page.goto("video?stream=door&at=oldest");
  await playsUntil(0.1);
  const addresses = new Set([...asked, asked[0].replace("fragments", "span"), page.url(), "clip?stream=door&from=oldest&for=1h"]);
  const logInWith = async (rights) => {
    const [key] = await thalweg(`admin access-key create ${rights}`);
    await eventually(async () => assert.equal((await page.request.post("login", { form: { id: key.id, secret: key.secret }, maxRedirects: 0 })).status(), 303));
    return key;
  };
  await logInWith("--allow Describe*,List*");
  await Promise.all([...addresses].map(async (address) => assert.equal((await page.request.get(address)).status(), 403, address)));
  const key = await logInWith("--allow read --streams door");
  assert.equal((await page.goto("video?stream=yard")).status(), 403);
  await page.goto("video?stream=door");
  await showsColour("blue");
  await thalweg(`admin access-key delete ${key.id}`);
  await hasSaid(/^stopped$/);
  assert.match(await page.locator("#trouble").textContent(), /session has ended|access key/);
});
