// Plays a video stream from one start on: lists its fragments, and lays them end to end in a MediaSource.
// Holds: it buffers at most one fragment more than AHEAD_S_MAX or AHEAD_BYTES_MAX, and drops what has been played.

/**
 * @typedef {object} Fragment
 * @property {string} number
 * @property {number} start Milliseconds by the clock of the cluster, like `end`.
 * @property {number} end
 * @property {number} filmed Its start by the clock of the camera.
 * @property {number} ticks Its duration.
 * @property {number} bytes
 * @property {boolean} isKey Whether a decoder can begin with it.
 * @property {string} configuration
 * @property {string | null} recording Equal in fragments that were recorded without interruption.
 *
 * @typedef {object} Segment
 * @property {Fragment} fragment
 * @property {number} startS Its start in the element.
 * @property {{ms: number, end: number} | undefined} gap The last gap before it.
 */

const TICKS_PER_S = 90_000;
const AHEAD_S_MAX = 30;
const AHEAD_BYTES_MAX = 32_000_000;
const BEHIND_S = 5;
/** How much earlier than its pictures the sound of a fragment may begin, and end. */
const SOUND_LEAD_S = 0.2;
const SOUND_MISSING_S = 0.9;
/** Fragments among which one that was sent twice is recognised. */
const REMEMBERED = 256;
/** Times that differ by less are continuous. */
export const GAP_MS_MIN = 1_000;
/** A camera is silent after this, and twice the duration of its last fragment. */
const SILENCE_MS = 5_000;
const STALL_MS = 500;
const CHECK_MS = 100;
const POLL_MS = 500;
const RETRY_MS_MAX = 5_000;
const REQUEST_TIMEOUT_MS = 60_000;
const EXPIRED = 410;
const NOT_PLAYED = 422;

/** The node or the browser refuses something, and a repetition would not help. */
class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Video that only arrived late has no gap.
 * @param {Fragment} before
 * @param {Fragment} next
 */
function gapBetween(before, next) {
  if (next.recording && next.recording === before.recording) return 0;
  const byCamera = next.filmed - before.filmed - (before.end - before.start);
  if (Math.abs(byCamera) < GAP_MS_MIN) return 0;
  return [next.start - before.end, byCamera].find((ms) => ms >= GAP_MS_MIN) ?? 0;
}

/**
 * @param {EventTarget} target
 * @param {...string} types
 * @returns {Promise<string>} The type of the next of these events.
 */
async function nextEvent(target, ...types) {
  const listening = new AbortController();
  /** @type {Event} */
  const event = await new Promise((resolve) => types.forEach((type) => target.addEventListener(type, resolve, { signal: listening.signal })));
  listening.abort();
  return event.type;
}

/** One MediaSource. Its tracks cannot change, so other codecs need a new one. */
class Movie {
  /** @type {Segment[]} */
  segments = [];
  ticks = 0;
  sequence = 0;
  /** Whether it takes no more segments. */
  isComplete = false;

  /**
   * @param {MediaSource} source
   * @param {string} type
   * @param {string} configuration
   */
  constructor(source, type, configuration) {
    this.source = source;
    this.buffer = source.addSourceBuffer(type);
    this.configuration = configuration;
  }

  /**
   * The segment at a time, and those after it.
   * @param {number} timeS
   */
  from(timeS) {
    return this.segments.slice(Math.max(0, this.segments.findLastIndex(({ startS }) => startS <= timeS)));
  }

  /** @param {number} timeS */
  isFull(timeS) {
    const bytes = this.from(timeS).slice(1).reduce((sum, { fragment }) => sum + fragment.bytes, 0);
    return bytes > AHEAD_BYTES_MAX || this.ticks / TICKS_PER_S - timeS > AHEAD_S_MAX;
  }

  /**
   * A removal goes on to the next key frame, so it ends shortly before one that has been played.
   * @param {number} timeS
   */
  async trim(timeS) {
    const kept = this.segments.findLastIndex(({ fragment, startS }) => fragment.isKey && startS > 1 && startS < timeS - BEHIND_S);
    if (kept <= 0) return;
    this.segments.splice(0, kept);
    await this.remove(0, this.segments[0].startS - 1);
  }

  /**
   * @param {number} startS
   * @param {number} endS
   */
  async remove(startS, endS) {
    this.buffer.remove(startS, endS);
    await nextEvent(this.buffer, "updateend");
  }

  /** Until when all tracks are buffered. */
  playableS() {
    const { buffered } = this.buffer;
    return buffered.length > 0 ? buffered.end(buffered.length - 1) : 0;
  }

  lacksSound() {
    return this.ticks / TICKS_PER_S - this.playableS() > SOUND_MISSING_S;
  }

  /** Until this call, the decoder holds its last pictures back, and waits for missing sound. */
  flush() {
    if (this.source.readyState === "open" && !this.buffer.updating) this.source.endOfStream();
  }
}

export class Playback {
  /** Why requests fail. */
  trouble = "";
  /** @type {{configuration: string, reason: string} | undefined} The codecs that are being skipped. */
  refused;
  /** @type {Fragment | undefined} The first to show. Earlier ones only provide its key frame. */
  first;
  /** @type {Fragment | undefined} The last that could not be decoded. */
  damaged;
  /** @type {number | undefined} Since when the camera is silent. */
  silence;
  isPaused = false;
  hasFailed = false;

  #video;
  #stream;
  #at;
  #stopping = new AbortController();
  /** @type {Fragment[]} Listed and not yet fetched. */
  #queue = [];
  /** @type {Fragment[]} */
  #listed = [];
  /** @type {Segment | undefined} */
  #appended;
  /** @type {Movie | undefined} */
  #movie;
  #progress = { timeS: 0, at: 0 };

  /**
   * @param {HTMLVideoElement} video
   * @param {Record<string, string>} stream The fields that name it.
   * @param {number | undefined} at Live if undefined.
   */
  constructor(video, stream, at) {
    this.#video = video;
    this.#stream = stream;
    this.#at = at;
    this.#run().catch((error) => {
      this.trouble = error.message;
      this.hasFailed = true;
    });
  }

  stop() {
    this.#stopping.abort();
    this.#close();
  }

  /** @param {boolean} isPaused */
  setPaused(isPaused) {
    this.isPaused = isPaused;
    if (isPaused) this.#video.pause();
    else if (this.#movie && !this.#video.ended) this.#video.play().catch(({ name }) => (this.isPaused ||= name === "NotAllowedError"));
  }

  /** The picture on the screen: its segment, its times, and how far it is behind the last segment. */
  get shown() {
    const timeS = this.#video.currentTime;
    const rest = this.#movie?.from(timeS) ?? [];
    if (rest.length === 0) return undefined;
    const [{ fragment, startS }] = rest;
    const ms = Math.round((timeS - startS) * 1000);
    return { segment: rest[0], time: fragment.start + ms, filmed: fragment.filmed + ms, lagS: rest[rest.length - 1].startS - timeS };
  }

  async #run() {
    if (!("MediaSource" in window)) throw new Error("This browser cannot play the video, because it does not support MediaSource. Download a clip below.");
    for (;;) {
      this.#stopping.signal.throwIfAborted();
      const fragment = this.#queue.at(0);
      if (this.#video.error) await this.#skipDamaged(this.shown?.segment.fragment ?? fragment);
      else if (!fragment) await this.#list();
      else if (!this.#canDecode(fragment)) this.#queue.shift();
      else if (this.#mustWait(fragment)) await this.#sleep(CHECK_MS);
      else await this.#take(fragment).catch((error) => this.#skipRefused(fragment, error));
    }
  }

  async #list() {
    // Otherwise it would list a whole stream that it cannot play, as fast as the node answers.
    if (this.refused) await this.#sleep(POLL_MS);
    const last = this.#listed.at(-1);
    const { body } = await this.#fetch("video-fragments", last ? { after: last.number } : { at: String(this.#at ?? "") });
    /** @type {{now: number, fragments: Fragment[], wanted: Fragment | null}} */
    const { now, fragments, wanted } = JSON.parse(new TextDecoder().decode(body));
    this.first ??= wanted ?? fragments.at(0);
    for (const fragment of fragments) {
      const isRepeated = this.#listed.some(({ filmed, bytes }) => filmed === fragment.filmed && bytes === fragment.bytes);
      if (fragment.bytes > 0 && !isRepeated) this.#queue.push(fragment);
      this.#listed = [...this.#listed.slice(1 - REMEMBERED), fragment];
    }
    const isSilent = last && fragments.length === 0 && now - last.end > SILENCE_MS + 2 * (last.end - last.start);
    this.silence = isSilent ? last.end : undefined;
    if (isSilent) this.#complete();
    if (fragments.length === 0) await this.#sleep(POLL_MS);
  }

  /** @param {Fragment} fragment */
  #movieFor(fragment) {
    const movie = this.#movie;
    return movie?.configuration === fragment.configuration && !movie.isComplete && !this.#video.ended ? movie : undefined;
  }

  /** @param {Fragment} fragment */
  #canDecode(fragment) {
    return fragment.configuration !== this.refused?.configuration && (fragment.isKey || this.#movieFor(fragment) !== undefined);
  }

  /**
   * Whether the buffer is full, or the present movie has to end first.
   * @param {Fragment} fragment
   */
  #mustWait(fragment) {
    const movie = this.#movieFor(fragment);
    if (movie) return movie.isFull(this.#video.currentTime);
    this.#complete();
    return this.shown !== undefined && !this.#video.ended;
  }

  #complete() {
    if (!this.#movie?.segments.length) return;
    this.#movie.isComplete = true;
    this.#movie.flush();
  }

  #close() {
    this.#movie = undefined;
    this.#video.removeAttribute("src");
    this.#video.load();
  }

  /** @param {Fragment} fragment */
  async #open(fragment) {
    const { headers, body } = await this.#fetch("video-init", { number: fragment.number });
    const type = headers.get("content-type") ?? "";
    if (!MediaSource.isTypeSupported(type)) throw new Refusal(NOT_PLAYED, `This browser cannot play this video in ${headers.get("x-codec-names")}`);
    const source = new MediaSource();
    const address = URL.createObjectURL(source);
    this.#movie = undefined;
    this.#video.src = address;
    await nextEvent(source, "sourceopen");
    URL.revokeObjectURL(address);
    const movie = new Movie(source, type, fragment.configuration);
    if (!(await this.#append(movie, body))) throw new Refusal(NOT_PLAYED, "This browser rejected the codec settings");
    return (this.#movie = movie);
  }

  /** @param {Fragment} fragment The first of the queue. */
  async #take(fragment) {
    const movie = this.#movieFor(fragment) ?? (await this.#open(fragment));
    const { body } = await this.#fetch("video-segment", { number: fragment.number, sequence: String(movie.sequence + 1), ticks: String(movie.ticks) });
    if (this.#video.ended) return;
    await movie.trim(this.#video.currentTime);
    const lackedSound = movie.lacksSound();
    if (!(await this.#append(movie, body))) return this.#skipDamaged(fragment);
    if (lackedSound && fragment.isKey && movie.playableS() > movie.ticks / TICKS_PER_S) {
      // Pictures without sound play only at the end of a movie. So the sound that has returned begins the next one.
      await movie.remove(movie.ticks / TICKS_PER_S - SOUND_LEAD_S, Infinity);
      return this.#complete();
    }
    const gapMs = this.#appended ? gapBetween(this.#appended.fragment, fragment) : 0;
    const gap = gapMs > 0 ? { ms: gapMs, end: fragment.start } : this.#appended?.gap;
    this.#appended = { fragment, startS: movie.ticks / TICKS_PER_S, gap };
    movie.segments.push(this.#appended);
    movie.ticks += fragment.ticks;
    movie.sequence += 1;
    this.#queue.shift();
    this.refused = undefined;
    if (fragment.number === this.first?.number) {
      const at = this.#at ?? 0;
      const timeS = this.#appended.startS + (fragment.start < at && at < fragment.end ? (at - fragment.start) / 1000 : 0);
      if (timeS > 0) this.#video.currentTime = timeS;
    }
    if (movie.sequence > 1) return;
    this.#progress.at = performance.now();
    this.setPaused(this.isPaused);
  }

  /**
   * @param {Movie} movie
   * @param {ArrayBuffer} bytes
   * @returns {Promise<boolean>} Whether the browser has accepted them.
   */
  async #append(movie, bytes) {
    for (;;) {
      try {
        movie.buffer.appendBuffer(bytes);
        const outcome = await nextEvent(movie.buffer, "error", "updateend");
        this.#stopping.signal.throwIfAborted();
        return outcome !== "error";
      } catch (error) {
        if (!(error instanceof DOMException && error.name === "QuotaExceededError")) throw error;
        if (movie.from(this.#video.currentTime).length <= 1) return false;
        await this.#sleep(POLL_MS);
      }
    }
  }

  /**
   * @param {Fragment} fragment
   * @param {unknown} error
   */
  #skipRefused(fragment, error) {
    this.#stopping.signal.throwIfAborted();
    if (error instanceof Refusal && error.status === EXPIRED) {
      this.#queue.shift();
    } else if (error instanceof Refusal && error.status === NOT_PLAYED) {
      if (this.shown && this.#movieFor(fragment)) return this.#skipDamaged(fragment);
      this.refused = { configuration: fragment.configuration, reason: error.message };
      this.#close();
    } else if (!this.#video.error) {
      throw error;
    }
  }

  /**
   * An element that has failed plays nothing more, so its other segments are fetched again.
   * @param {Fragment | undefined} damaged
   */
  async #skipDamaged(damaged) {
    const buffered = this.#movie?.from(this.#video.currentTime).map(({ fragment }) => fragment) ?? [];
    this.#queue = [...buffered, ...this.#queue].filter((fragment) => fragment !== damaged);
    this.damaged = damaged;
    this.#close();
    await this.#sleep(POLL_MS);
  }

  /** Browsers stop where one track has a hole, although later video is buffered. */
  #crossHole() {
    const { buffered, currentTime, readyState } = this.#video;
    const now = performance.now();
    if (currentTime !== this.#progress.timeS) this.#progress = { timeS: currentTime, at: now };
    if (!this.#movie || this.#video.error || readyState >= HTMLMediaElement.HAVE_FUTURE_DATA || now - this.#progress.at < STALL_MS) return;
    const ranges = Array.from({ length: buffered.length }, (_, index) => ({ start: buffered.start(index), end: buffered.end(index) }));
    if (ranges.some(({ start, end }) => start <= currentTime && currentTime + 1 < end)) return;
    const next = ranges.find(({ start }) => start > currentTime);
    if (next) this.#video.currentTime = next.start;
    else if (this.#movie.lacksSound()) this.#complete();
  }

  /** @param {number} ms */
  async #sleep(ms) {
    await new Promise((resolve) => setTimeout(resolve, ms));
    this.#stopping.signal.throwIfAborted();
    this.#crossHole();
  }

  /**
   * Repeats a request until the node answers or refuses it.
   * @param {string} name
   * @param {Record<string, string>} fields
   */
  async #fetch(name, fields) {
    for (let pauseMs = POLL_MS; ; pauseMs = Math.min(2 * pauseMs, RETRY_MS_MAX)) {
      const signal = AbortSignal.any([this.#stopping.signal, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]);
      const response = await fetch(`${name}?${new URLSearchParams({ ...this.#stream, ...fields })}`, { signal }).catch(() => undefined);
      const body = await response?.arrayBuffer().catch(() => undefined);
      this.#stopping.signal.throwIfAborted();
      this.trouble = "";
      let reason = "The node is not responding";
      if (response && body) {
        const { ok, status, headers } = response;
        if (ok) return { headers, body };
        reason = headers.get("content-type")?.startsWith("text/plain") ? new TextDecoder().decode(body) : `The node responded with status ${status}`;
        if (status < 500 && status !== 408 && status !== 429) throw new Refusal(status, reason);
      }
      this.trouble = `${reason}. The player keeps trying.`;
      await this.#sleep(pauseMs);
    }
  }
}
