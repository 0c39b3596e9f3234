/** Nodes that answer PutStream as the contract says, or fail as a test wants. */

import { performance } from "node:perf_hooks";

import {
  Metadata,
  type sendUnaryData,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerWritableStream,
  status,
} from "@grpc/grpc-js";

import { ErrorInfo } from "../../src/proto/google/rpc/error_details.js";
import { Status } from "../../src/proto/google/rpc/status.js";
import { Error_Reason } from "../../src/proto/thalweg/v1/error.js";
import {
  GroupServiceService,
  type Join,
  type WorkRequest,
  type WorkResponse,
} from "../../src/proto/thalweg/v1/groups.js";
import {
  type FollowRequest,
  type FollowResponse,
  PlainRecordServiceService,
  type PutRequest,
  type PutResponse,
  type PutResult,
} from "../../src/proto/thalweg/v1/plain.js";
import {
  type DescribeStreamResponse,
  StreamServiceService,
  StreamStatus,
  StreamSummary,
} from "../../src/proto/thalweg/v1/stream.js";

/** What the nodes call each request. */
export const REQUEST_ID = "request-1";

type Call = ServerDuplexStream<PutRequest, PutResponse>;

/** What the nodes of a cluster have written. */
export class FakeLog {
  readonly records: { key: string; text: string }[] = [];
  readonly #results = new Map<string, PutResult[]>();

  write(request: PutRequest): PutResult[] {
    const id = `${request.producerId.toString("hex")}/${request.number}`;
    const known = this.#results.get(id);
    if (known !== undefined) return known;
    const results = request.records.map(({ partitionKey, data }) => {
      this.records.push({ key: partitionKey, text: data.toString() });
      return { shard: 0, sequenceNumber: String(this.records.length), failure: undefined };
    });
    this.#results.set(id, results);
    return results;
  }
}

/** Answers a request: `next` writes it and returns the response. */
export type Answer = (
  request: PutRequest,
  next: () => PutResponse,
  call: Call,
) => PutResponse | undefined | Promise<PutResponse | undefined>;

export class FakeNode {
  readonly requests: PutRequest[] = [];
  readonly #server = new Server({ "grpc.max_receive_message_length": 32 * 1024 * 1024 });
  readonly #calls = new Set<Call>();
  answer: Answer = (_, next) => next();
  endpoint = "";

  constructor(private readonly log: FakeLog) {
    const unused = (): void => undefined;
    const service = { putStream: (call: Call) => this.#serve(call), put: unused, follow: unused };
    this.#server.addService(PlainRecordServiceService, service);
  }

  async start(port = 0): Promise<this> {
    this.endpoint = await listen(this.#server, port);
    return this;
  }

  get openCalls(): number {
    return this.#calls.size;
  }

  /** Breaks the calls, as a node does that dies. */
  breakCalls(): void {
    for (const call of this.#calls) call.emit("error", { code: status.UNAVAILABLE, details: "the node has died" });
    this.#calls.clear();
  }

  stop(): void {
    this.#server.forceShutdown();
  }

  #serve(call: Call): void {
    this.#calls.add(call);
    const headers = new Metadata();
    headers.set("x-request-id", REQUEST_ID);
    call.sendMetadata(headers);
    let answered = Promise.resolve();
    call.on("data", (request: PutRequest) => {
      this.requests.push(request);
      const next = (): PutResponse => ({
        number: request.number,
        results: this.log.write(request),
        refused: undefined,
        advised: undefined,
        heartbeat: undefined,
        stalled: [],
        keepsHeaders: false,
        keepsKafkaFields: false,
      });
      answered = answered.then(async () => {
        if (!this.#calls.has(call)) return;
        const response = await this.answer(request, next, call);
        if (response !== undefined && this.#calls.has(call)) call.write(response);
      });
    });
    call.on("end", () => void answered.then(() => this.#calls.delete(call) && call.end()));
    call.on("cancelled", () => this.#calls.delete(call));
    call.on("error", () => undefined);
  }
}

/** In place of a reason: the node does not know the call. */
export const OLD_NODE = "old node";

/** Fails each attempt to make a change, for the next of the reasons. An empty one loses the answer. */
export class RefusingNode {
  readonly #server = new Server();
  /** When the stream was made that the node describes. It describes it once it has used up its reasons. */
  created = 0;
  /** When the attempts came. */
  readonly attempts: number[] = [];
  endpoint = "";

  constructor(readonly reasons: string[]) {
    const refuse = (_: unknown, callback: sendUnaryData<never>): void => {
      this.attempts.push(performance.now());
      const reason = reasons.shift();
      const metadata = new Metadata();
      if (reason && reason !== OLD_NODE) metadata.set("grpc-status-details-bin", detailsOf(reason));
      const code = reason ? status.FAILED_PRECONDITION : status.UNAVAILABLE;
      callback({ code: reason === OLD_NODE ? status.UNIMPLEMENTED : code, details: "refused", metadata });
    };
    const describe = (_: unknown, callback: sendUnaryData<DescribeStreamResponse>): void => {
      if (reasons.length > 0) {
        refuse(_, callback);
        return;
      }
      const createdMs = BigInt(this.created);
      callback(null, {
        stream: { ...StreamSummary.decode(Buffer.alloc(0)), status: StreamStatus.STREAM_STATUS_ACTIVE, createdMs },
      });
    };
    const changes = { createStream: refuse, updateShardCount: refuse, deleteStream: refuse };
    this.#server.addService(StreamServiceService, { ...changes, describeStream: describe });
    this.#server.addService(GroupServiceService, { seekGroup: refuse });
  }

  async start(): Promise<this> {
    this.endpoint = await listen(this.#server, 0);
    return this;
  }

  stop(): void {
    this.#server.forceShutdown();
  }
}

type FollowCall = ServerWritableStream<FollowRequest, FollowResponse>;

/** Answers Follow with the records of one shard for each list of texts. A response has one record. */
export class FollowedNode {
  readonly #server = new Server();
  readonly requests: FollowRequest[] = [];
  readonly #calls = new Set<FollowCall>();
  /** Number of responses that gRPC has sent. */
  sent = 0;
  /** How long the next responses take, in milliseconds. */
  delays: number[] = [];
  endpoint = "";

  /**
   * Each call breaks after the next number of responses in `breaks`. After the last one, calls go on to their end. An old
   * node does not know that a call may have an end.
   */
  constructor(
    readonly shards: string[][],
    readonly breaks: number[] = [],
    readonly isOld = false,
  ) {
    const unused = (): void => undefined;
    const follow = (call: FollowCall): void => {
      this.#calls.add(call);
      call.on("cancelled", () => this.#calls.delete(call));
      void this.#serve(call).then(() => this.#calls.delete(call));
    };
    this.#server.addService(PlainRecordServiceService, { putStream: unused, put: unused, follow });
  }

  async start(): Promise<this> {
    this.endpoint = await listen(this.#server, 0);
    return this;
  }

  get openCalls(): number {
    return this.#calls.size;
  }

  stop(): void {
    this.#server.forceShutdown();
  }

  async #serve(call: FollowCall): Promise<void> {
    const { request } = call;
    this.requests.push(request);
    let left = this.breaks.shift() ?? Infinity;
    for await (const response of this.#responses(request)) {
      if (!this.#calls.has(call)) return;
      if (left === 0) {
        call.emit("error", { code: status.UNAVAILABLE, details: "the call breaks" });
        return;
      }
      left -= 1;
      await new Promise((resolve) => setTimeout(resolve, this.delays.shift() ?? 0).unref());
      // Called when the client has room for it.
      await new Promise<void>((resolve) => call.write(response, () => resolve()));
      this.sent += 1;
    }
    call.end();
  }

  async *#responses(request: FollowRequest): AsyncGenerator<FollowResponse> {
    const position = (nextIndex: number, shard: number): FollowResponse["positions"][0] => ({
      shard,
      nextIndex: BigInt(nextIndex),
      isFinished: false,
      skipRecords: 0,
    });
    const response = { records: [], heartbeat: undefined, millisBehindLatest: 0n, streamId: 7n, ends: [] };
    const counts = this.shards.map((texts) => texts.length);
    const ends = request.end?.positions.length ? request.end.positions.map((end) => Number(end.nextIndex)) : counts;
    const at = request.start?.at?.$case === "latest" ? [...counts] : counts.map(() => 0);
    for (const { shard, nextIndex } of request.positions) at[shard] = Number(nextIndex);
    const hasEnd = request.end !== undefined;
    yield { ...response, positions: at.map(position), ends: hasEnd && !this.isOld ? ends.map(position) : [] };
    for (;;) {
      const shard = at.findIndex((index, of) => index < (hasEnd ? ends[of]! : this.shards[of]!.length));
      if (shard === -1) {
        if (hasEnd) return;
        await new Promise((resolve) => setTimeout(resolve, 10));
        if (this.#calls.size === 0) return;
        continue;
      }
      const index = at[shard]!;
      at[shard] = index + 1;
      const record = {
        sequenceNumber: String(index),
        arrivedMs: BigInt(index),
        partitionKey: "key",
        data: Buffer.from(this.shards[shard]![index]!),
        explicitHashKey: "",
        subSequenceNumber: undefined,
        headers: [],
        isTombstone: false,
        hasNullKey: false,
      };
      yield { ...response, records: [record], positions: [position(index + 1, shard)] };
    }
  }
}

/** Takes workers, and gives them no shards. */
export class FakeGroup {
  readonly #server = new Server();
  readonly joins: Join[] = [];
  /** How many workers have left in order. */
  left = 0;
  endpoint = "";

  constructor() {
    this.#server.addService(GroupServiceService, {
      work: (call: ServerDuplexStream<WorkRequest, WorkResponse>) => {
        const headers = new Metadata();
        headers.set("x-request-id", REQUEST_ID);
        call.sendMetadata(headers);
        call.on("data", ({ what }: WorkRequest) => what?.$case === "join" && this.joins.push(what.value));
        call.on("end", () => {
          this.left += 1;
          call.end();
        });
      },
    });
  }

  async start(): Promise<this> {
    this.endpoint = await listen(this.#server, 0);
    return this;
  }

  stop(): void {
    this.#server.forceShutdown();
  }
}

export function detailsOf(text: string): Buffer {
  // `THROTTLED for 500` asks for a delay of 500 ms.
  const [reason = "", delayMs = ""] = text.split(" for ");
  const metadata = { applied: "no", retry_after_ms: delayMs };
  const info = ErrorInfo.encode({ reason, domain: "thalweg", metadata }).finish();
  const detail = { typeUrl: "type.googleapis.com/google.rpc.ErrorInfo", value: Buffer.from(info) };
  return Buffer.from(Status.encode({ code: status.FAILED_PRECONDITION, message: "", details: [detail] }).finish());
}

/** Returns the endpoint. */
export function listen(server: Server, port: number): Promise<string> {
  return new Promise((resolve, reject) => {
    server.bindAsync(`127.0.0.1:${port}`, ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(`127.0.0.1:${bound}`) : reject(error),
    );
  });
}

/** The response that refuses a request. */
export function refusal(request: PutRequest, reason: keyof typeof Error_Reason, message: string): PutResponse {
  const refused = { reason: Error_Reason[reason], message, perhapsApplied: false };
  return {
    number: request.number,
    results: [],
    refused,
    advised: undefined,
    heartbeat: undefined,
    stalled: [],
    keepsHeaders: false,
    keepsKafkaFields: false,
  };
}
