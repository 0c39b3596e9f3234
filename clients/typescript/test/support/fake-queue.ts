/** A node with one queue, which hands out what a test gives it, and notes the calls. */

import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { type handleUnaryCall, Metadata, Server, status } from "@grpc/grpc-js";

import { Cluster, Worker, type WorkerOptions } from "../../src/index.js";
import {
  type AckRequest,
  CreateQueueResponse,
  type ExtendRequest,
  QueueServiceService,
  ReceiptFailure,
  type ReceiptsResponse,
  type ReceiveRequest,
  ReceiveResponse,
  type RejectRequest,
} from "../../src/proto/thalweg/v1/groups.js";
import { WAIT_MS } from "./dev-cluster.js";
import { detailsOf, listen } from "./fake-node.js";

/** Each text is a record and its receipt. Commas divide packed records. */
export class FakeQueue {
  readonly acks: AckRequest[] = [];
  readonly extensions: ExtendRequest[] = [];
  readonly rejections: RejectRequest[] = [];
  readonly logged: string[] = [];
  /** The reasons for which the next calls of a name fail. With `unknown`, only the outcome of their first receipt is. */
  readonly failures: Record<string, string[]> = {};
  isFull = false;
  timeLimitMs = 0n;
  readonly #server = new Server();
  endpoint = "";

  private constructor(readonly visible: string[]) {
    const note = <Request>(name: string, calls: Request[]): handleUnaryCall<Request, ReceiptsResponse> =>
      this.#serve(name, calls, (_, isUnknown) => ({
        failed: isUnknown ? [{ index: 0, failure: ReceiptFailure.RECEIPT_FAILURE_UNKNOWN, message: "" }] : [],
      }));
    this.#server.addService(QueueServiceService, {
      createQueue: this.#serve("createQueue", [] as unknown[], () =>
        CreateQueueResponse.create({ queue: {}, existed: true }),
      ),
      receive: this.#serve("receive", [], (request: ReceiveRequest) => this.#receive(request)),
      ack: note("ack", this.acks),
      extend: note("extend", this.extensions),
      reject: note("reject", this.rejections),
    });
  }

  static async start(test: TestContext, ...texts: string[]): Promise<FakeQueue> {
    const node = new FakeQueue(texts);
    node.endpoint = await listen(node.#server, 0);
    test.after(() => node.#server.forceShutdown());
    return node;
  }

  get acked(): string[] {
    return this.acks.flatMap(({ receipts }) => receipts);
  }

  worker(options: WorkerOptions = {}): Worker {
    const cluster = new Cluster({ endpoints: this.endpoint, log: (line) => this.logged.push(line) });
    return new Worker("orders", "mail", { queue: true, cluster, connectTimeoutMs: WAIT_MS, ...options });
  }

  #serve<Request, Response>(
    name: string,
    calls: Request[],
    answer: (request: Request, isUnknown: boolean) => Response | Promise<Response>,
  ): handleUnaryCall<Request, Response> {
    return ({ request }, respond) => {
      calls.push(request);
      const reason = this.failures[name]?.shift();
      if (reason === undefined || reason === "unknown") {
        void Promise.resolve(answer(request, reason !== undefined)).then((response) => respond(null, response));
        return;
      }
      const metadata = new Metadata();
      metadata.set("grpc-status-details-bin", detailsOf(reason));
      respond({ code: status.FAILED_PRECONDITION, details: reason, metadata });
    };
  }

  async #receive({ limit, visibilityMs = 30_000n }: ReceiveRequest): Promise<ReceiveResponse> {
    if (this.visible.length === 0) await sleep(50);
    const records = this.visible.splice(0, this.visible.includes("alone") ? 1 : limit).map((receipt) => ({
      receipt,
      receiveCount: 2,
      alone: receipt === "alone",
      records: receipt
        .split(",")
        .filter((part) => part !== "")
        .map((part) => ({ data: Buffer.from(part) })),
    }));
    return ReceiveResponse.create({ records, visibilityMs, full: this.isFull, timeLimitMs: this.timeLimitMs });
  }
}
