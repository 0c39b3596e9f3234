/** Measures the rate at which requests are answered, so that no record spends its timeout in the buffer. No clock. */

/** Bytes per millisecond until the first measurement. */
const FIRST_RATE = 32;
/** The most that one answer multiplies the limits by. Traffic shapers let a short burst pass at full speed. */
const GROWTH_MAX = 8;
/** The delay of fewer bytes says nothing about the rate. */
const SAMPLE_BYTES_MIN = 16 * 1024;
/** So many failed calls in a row are an outage, which the whole buffer is meant to bridge. */
const OUTAGE_CALLS = 3;
const PATIENCE_MAX_MS = 20_000;

export class Admission {
  /** How long a node may leave a request unanswered. The rest of a record's time is for other nodes. */
  readonly patienceMs: number;
  readonly #horizonMs: number;
  /** The requests of the present call without an answer, by their numbers. */
  readonly #sent = new Map<bigint, { bytes: number; at: number; delivered: number }>();
  /** The bytes of all answered requests. */
  #delivered = 0;
  #rate = FIRST_RATE;
  #isSlow = false;
  #failedCalls = 0;

  constructor(timeoutMs: number) {
    this.#horizonMs = Math.max(timeoutMs / 3, 1_000);
    this.patienceMs = Math.min(this.#horizonMs, PATIENCE_MAX_MS);
  }

  /** Above this, `ready` waits. */
  get bufferBytes(): number {
    return this.#failedCalls >= OUTAGE_CALLS && !this.#isSlow ? Infinity : this.#rate * this.#horizonMs;
  }

  /** The size of a request that arrives well within the patience. */
  get requestBytes(): number {
    return (this.#rate * this.patienceMs) / 2;
  }

  sent(number: bigint, bytes: number, now: number): void {
    this.#sent.set(number, { bytes, at: now, delivered: this.#delivered });
  }

  answered(number: bigint, now: number): void {
    const request = this.#sent.get(number);
    if (request === undefined) return;
    this.#sent.delete(number);
    this.#failedCalls = 0;
    this.#delivered += request.bytes;
    const sample = this.#delivered - request.delivered;
    const elapsedMs = now - request.at;
    const quickMs = this.patienceMs / GROWTH_MAX;
    const rate = sample / Math.max(elapsedMs, quickMs);
    if (rate > this.#rate || (elapsedMs > quickMs && sample >= SAMPLE_BYTES_MIN)) {
      this.#rate = rate;
      this.#isSlow = elapsedMs > quickMs;
    }
  }

  /** Notes that the patience has run out, perhaps because the line has become slower. */
  stalled(): void {
    if ([...this.#sent.values()].reduce((sum, { bytes }) => sum + bytes, 0) > (FIRST_RATE * this.patienceMs) / 4) {
      this.#rate = Math.min(this.#rate, FIRST_RATE);
      this.#isSlow = true;
    }
  }

  failed(): void {
    this.#failedCalls += 1;
    this.#sent.clear();
  }
}
