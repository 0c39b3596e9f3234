/** What a handler writes, with any producer. Its own records count as handled when the cluster has stored that. */

import { AsyncLocalStorage } from "node:async_hooks";

const current = new AsyncLocalStorage<Forwarded>();

/** Notes whether the program asks for the outcome. `await` calls `then` of a subclass too. */
class Watched<Value> extends Promise<Value> {
  isSeen = false;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<Fulfilled = Value, Rejected = never>(
    onFulfilled?: ((value: Value) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.isSeen = true;
    return super.then(onFulfilled, onRejected);
  }

  /** As `then`, for the library. */
  watch(onFulfilled: () => void, onRejected: (reason: unknown) => void): void {
    void super.then(onFulfilled, onRejected);
  }
}

/** The writes of one call of a handler. */
export class Forwarded {
  #open = 0;
  readonly #failed: { write: { isSeen: boolean }; error: unknown }[] = [];
  #hasEnded = false;
  #onStored: (() => void) | undefined;

  /** Ties a write to the handler that makes it, if one does. Returns the promise for the program. */
  static note<Value>(outcome: Promise<Value>): Promise<Value> {
    const handler = current.getStore();
    if (handler === undefined || handler.#hasEnded) return outcome;
    const write = new Watched<Value>((resolve) => resolve(outcome));
    handler.#open += 1;
    write.watch(
      () => handler.#count(),
      (error) => {
        if (!write.isSeen) handler.#failed.push({ write, error });
        handler.#count();
      },
    );
    return write;
  }

  /** Calls the handler. */
  collect(handle: () => unknown): unknown {
    return current.run(this, handle);
  }

  /** Collects no more: timers and connections keep the context of a handler that has returned. */
  end(): void {
    this.#hasEnded = true;
  }

  get areStored(): boolean {
    return this.#open === 0 && this.#failed.length === 0;
  }

  /** Waits for all outcomes. Throws the first error for which the program has not asked. */
  async stored(): Promise<void> {
    if (this.#open > 0) await new Promise<void>((resolve) => (this.#onStored = resolve));
    for (const { write, error } of this.#failed) if (!write.isSeen) throw error;
  }

  #count(): void {
    this.#open -= 1;
    if (this.#open === 0) this.#onStored?.();
  }
}
