/** One attempt of a call with one request and one response. */

import type { Metadata } from "@grpc/grpc-js";

import type { Connection } from "./connection.js";
import * as errors from "./errors.js";

/** A method as the generated code describes it. */
export interface Method<Request, Response> {
  readonly path: string;
  readonly requestSerialize: (request: Request) => Buffer;
  readonly responseDeserialize: (response: Buffer) => Response;
}

/**
 * The outcome of one attempt.
 * @internal
 */
export type Answer<Response> = { response: Response } | { error: errors.ThalwegError };

/**
 * Makes the attempt with exactly this metadata.
 * @internal
 */
export async function callUnary<Request, Response>(
  { address, client }: { address: string; client: Connection },
  method: Method<Request, Response>,
  request: Request,
  { metadata, deadline, signal }: { metadata: Metadata; deadline: number; signal: AbortSignal | undefined },
): Promise<Answer<Response>> {
  let cancel = (): void => undefined;
  let unwatch = (): void => undefined;
  try {
    const answer = await new Promise<Answer<Response>>((resolve) => {
      const call = client.makeUnaryRequest(
        method.path,
        method.requestSerialize,
        method.responseDeserialize,
        request,
        metadata,
        { deadline },
        (failure, response) => {
          if (failure !== null) resolve({ error: errors.fromStatus(failure, address) });
          else if (response !== undefined) resolve({ response });
        },
      );
      cancel = () => call.cancel();
      signal?.addEventListener("abort", cancel);
      // Other calls may rightly take long on a node that is too busy for a probe.
      const isOfQueue = method.path.includes(".QueueService/");
      unwatch = client.watch(
        () => isOfQueue,
        (error) => {
          resolve({ error });
          cancel();
        },
      );
    });
    if ("error" in answer && !signal?.aborted) client.avoidAfter(answer.error);
    return answer;
  } finally {
    unwatch();
    signal?.removeEventListener("abort", cancel);
  }
}
