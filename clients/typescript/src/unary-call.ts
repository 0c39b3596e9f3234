/** One attempt of a call with one request and one response. */

import type { Client, Metadata } from "@grpc/grpc-js";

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
  { address, client }: { address: string; client: Client },
  method: Method<Request, Response>,
  request: Request,
  { metadata, deadline, signal }: { metadata: Metadata; deadline: number; signal: AbortSignal | undefined },
): Promise<Answer<Response>> {
  let cancel = (): void => undefined;
  try {
    return await new Promise((resolve) => {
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
    });
  } finally {
    signal?.removeEventListener("abort", cancel);
  }
}
