/** Decides which requests are worth compressing. */

import { deflateRawSync } from "node:zlib";

import type { PutRequest } from "../proto/thalweg/v1/plain.js";

const BYTES_MIN = 512;
const SAMPLE_BYTES = 4_096;

/** Whether a request is not small, and a sample of its data shrinks by an eighth. */
export function isCompressible({ records }: PutRequest): boolean {
  const parts = records.map(({ data }) => data);
  const bytes = parts.reduce((sum, data) => sum + data.length, 0);
  const sample = Buffer.concat(parts, Math.min(bytes, SAMPLE_BYTES));
  return bytes >= BYTES_MIN && deflateRawSync(sample, { level: 1 }).length <= (sample.length * 7) / 8;
}
