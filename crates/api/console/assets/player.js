// The controls of the video page, and what it says about the picture. `playback.js` plays.
// Holds: times are those of the cluster, never of the browser's clock. Text goes only into `textContent`.

import { GAP_MS_MIN, Playback } from "./playback.js";

/** @typedef {(date: Date, isExact: boolean) => string} LocalTime */

const RENDER_MS = 200;
const SPAN_REFRESH_MS = 5_000;
const NOTICE_MS = 10_000;
const STEP_MS = 10_000;
/** @type {Record<string, number | undefined>} */
const KEY_STEPS_MS = { ArrowLeft: -STEP_MS, ArrowRight: STEP_MS, ArrowDown: -60_000, ArrowUp: 60_000 };
/** Live video that has fallen behind by more begins anew. */
const LIVE_LAG_S_MAX = 10;
/** The clock of the camera is shown if it differs by more. */
const CLOCK_DIFFERENCE_MS = 5_000;
/** The clip of live video is its last minute. */
const LIVE_CLIP_MS = 60_000;

/**
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 */
function find(selector, type) {
  const element = document.querySelector(selector);
  if (element instanceof type) return element;
  throw new Error(`the page lacks ${selector}`);
}

/**
 * Screen readers announce each change of a status, so equal text is left alone.
 * @param {string} selector
 * @param {string} text
 */
function say(selector, text) {
  const element = find(selector, HTMLElement);
  if (element.textContent !== text) element.textContent = text;
  return element;
}

/** @param {number} ms */
function duration(ms) {
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`;
}

class Player {
  #video = find("#player video", HTMLVideoElement);
  #bar = find("#bar", HTMLInputElement);
  #stream;
  #clock;
  #playback;
  /** @type {number | undefined} The time that the viewer has chosen; undefined while live. */
  #at;
  /** The time of the last picture. */
  #time = this.#bar.valueAsNumber;
  #isDragging = false;
  #isClipChosen = false;
  #notice = { text: "", until: 0 };
  /** The things about which a notice has been given. */
  #noticed = new WeakSet();

  /**
   * @param {HTMLElement} root
   * @param {LocalTime} localTime
   */
  constructor(root, localTime) {
    const { stream = "", id = "", start } = root.dataset;
    this.#stream = { stream, id };
    this.#clock = (/** @type {number} */ ms) => localTime(new Date(ms), false);
    this.#video.muted = true;
    this.#choose(start === undefined ? undefined : Number(start));
    this.#playback = new Playback(this.#video, this.#stream, this.#at);
    this.#listen(root);
    setInterval(() => this.#update(), RENDER_MS);
    setInterval(() => void this.#refreshSpan(), SPAN_REFRESH_MS);
    this.#update();
  }

  /** @param {HTMLElement} root */
  #listen(root) {
    /** @type {(selector: string, type: string, react: (event: Event) => unknown) => void} */
    const on = (selector, type, react) =>
      find(selector, HTMLElement).addEventListener(type, (event) => {
        react(event);
        this.#update();
      });
    on("#back", "click", () => this.#seek(this.#time - STEP_MS));
    on("#forward", "click", () => this.#seek(this.#time + STEP_MS));
    on("#pause", "click", () => this.#setPaused(!this.#playback.isPaused));
    on("#sound", "click", () => (this.#video.muted = !this.#video.muted));
    on("#full", "click", () => (document.fullscreenElement ? document.exitFullscreen() : root.requestFullscreen()));
    on("#clip", "focusin", () => (this.#isClipChosen = true));
    on("#bar", "input", () => (this.#isDragging = true));
    on("#bar", "change", () => this.#seek(this.#bar.valueAsNumber));
    // A drag that ends where it began has no `change`.
    on("#bar", "pointerup", () => setTimeout(() => (this.#isDragging = false)));
    on("#bar", "keydown", (event) => {
      const step = event instanceof KeyboardEvent && KEY_STEPS_MS[event.key];
      if (!step) return;
      event.preventDefault();
      this.#seek(this.#time + step);
    });
  }

  /** @param {number | undefined} at */
  #link(at) {
    return `video?${new URLSearchParams({ stream: this.#stream.stream })}${at === undefined ? "" : `&at=${new Date(at).toISOString()}`}`;
  }

  /**
   * The address gets an instant, because `-1h` or `14:05` would mean another picture tomorrow.
   * @param {number | undefined} at
   */
  #choose(at) {
    this.#at = at;
    this.#isClipChosen &&= at === undefined;
    history.replaceState(null, "", this.#link(at));
    const field = find("[name=at]", HTMLInputElement);
    if (field !== document.activeElement) this.#fill(field, at);
  }

  /**
   * @param {HTMLInputElement} field
   * @param {number | undefined} time
   */
  #fill(field, time) {
    field.value = time === undefined ? "" : this.#clock(time);
    field.form?.querySelector("[name=zone]")?.setAttribute("value", String(-new Date(time ?? this.#time).getTimezoneOffset()));
  }

  /** @param {boolean} isPaused */
  #setPaused(isPaused) {
    this.#playback.setPaused(isPaused);
    if (isPaused) this.#choose(this.#time);
  }

  /** @param {number} time The end of the bar, and all after it, is live. */
  #seek(time) {
    const newest = Number(this.#bar.max);
    const isPaused = this.#playback.isPaused && time < newest;
    this.#time = Math.max(Number(this.#bar.min), Math.min(time, newest));
    this.#isDragging = false;
    this.#notice.until = 0;
    this.#choose(time < newest ? this.#time : undefined);
    this.#playback.stop();
    this.#playback = new Playback(this.#video, this.#stream, this.#at);
    this.#playback.setPaused(isPaused);
  }

  /** After a failure the bar keeps its ends. The playback says why requests fail. */
  async #refreshSpan() {
    if (document.hidden || this.#playback.hasFailed) return;
    const request = fetch(`video-span?${new URLSearchParams(this.#stream)}`, { signal: AbortSignal.timeout(SPAN_REFRESH_MS) });
    const span = await request.then((response) => (response.ok ? response.json() : undefined)).catch(() => undefined);
    if (!span || this.#isDragging) return;
    this.#bar.min = span.oldest;
    this.#bar.max = span.newest;
  }

  #update() {
    const { shown, isPaused } = this.#playback;
    if (shown) this.#time = shown.time;
    if (shown && shown.lagS > LIVE_LAG_S_MAX && this.#at === undefined && !isPaused && !document.hidden) this.#seek(Infinity);
    this.#findNotices();
    this.#renderTimes();
    this.#renderState();
  }

  #findNotices() {
    const { shown, first, damaged } = this.#playback;
    /** @type {(subject: object, text: string) => void} */
    const once = (subject, text) => {
      if (text && !this.#noticed.has(subject)) this.#notice = { text, until: performance.now() + NOTICE_MS };
      this.#noticed.add(subject);
    };
    if (first) once(this.#playback, this.#missedStart(first));
    if (damaged) once(damaged, `The video at ${this.#clock(damaged.start)} cannot be decoded, and is skipped.`);
    const gap = shown?.segment.gap;
    if (gap) once(gap, `Skipped a gap of ${duration(gap.ms)} before ${this.#clock(gap.end)}.`);
  }

  /** @param {import("./playback.js").Fragment} first */
  #missedStart({ start, end }) {
    const at = this.#at;
    if (at === undefined || (start - GAP_MS_MIN < at && at < end + GAP_MS_MIN)) return "";
    return `There is no video at ${this.#clock(at)}. ${at < start ? `The next video starts at ${this.#clock(start)}` : "Showing the newest video"}.`;
  }

  #renderTimes() {
    const { shown } = this.#playback;
    const bar = this.#bar;
    if (!this.#isDragging) {
      bar.max = String(Math.max(Number(bar.max), shown?.segment.fragment.end ?? 0));
      bar.value = this.#at === undefined ? bar.max : String(this.#time);
    }
    const time = this.#isDragging ? bar.valueAsNumber : this.#time;
    bar.ariaValueText = this.#clock(time);
    say("#shown", this.#clock(time)).setAttribute("href", this.#link(time));
    say("#filmed", shown && Math.abs(shown.filmed - shown.time) > CLOCK_DIFFERENCE_MS ? `by the camera’s clock ${this.#clock(shown.filmed)}` : "");
    say("#oldest", this.#clock(Number(bar.min)));
    say("#newest", this.#clock(Number(bar.max)));
    const clipStart = Math.max(Number(bar.min), this.#at ?? Number(bar.max) - LIVE_CLIP_MS);
    if (!this.#isClipChosen) this.#fill(find("#clip [name=from]", HTMLInputElement), clipStart);
    if (this.#at === undefined) return;
    const command = find(".command code", HTMLElement).textContent;
    say(".command code", command.replace(/ --from \S+/, ` --from ${new Date(clipStart).toISOString()}`));
  }

  #state() {
    const { shown, isPaused, hasFailed, refused, silence, trouble } = this.#playback;
    const isStill = this.#video.ended || this.#video.readyState < HTMLMediaElement.HAVE_FUTURE_DATA;
    if (refused || (hasFailed && isStill)) return "stopped";
    if (isPaused) return "paused";
    if (silence && (this.#at === undefined || isStill)) return "silent";
    if (!shown || (isStill && (trouble || this.#at !== undefined))) return "waiting";
    return this.#at === undefined ? "live" : "recorded";
  }

  #renderState() {
    const { isPaused, refused, silence, trouble } = this.#playback;
    const state = this.#state();
    say("#state", state).className = `label ${state === "live" ? "good" : state === "silent" ? "warn" : "plain"}`;
    say("#pause", isPaused ? "Play" : "Pause");
    find("#sound", HTMLElement).ariaPressed = String(!this.#video.muted);
    say("#trouble", trouble || (refused ? `${refused.reason}. Download a clip below, and open it in a player such as VLC.` : ""));
    say("#silence", silence !== undefined && state === "silent" ? `No video has arrived since ${this.#clock(silence)}.` : "");
    say("#notice", performance.now() < this.#notice.until ? this.#notice.text : "");
  }
}

/**
 * @param {HTMLElement} root
 * @param {LocalTime} localTime
 */
export function start(root, localTime) {
  new Player(root, localTime);
}
