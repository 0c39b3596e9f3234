/** Access keys: where they are found, and how a call shows one. */

import { createHmac, randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";

import { InvalidRequestError, messageOf } from "./errors.js";

/** An access key of the cluster, from `thalweg admin access-key create`. */
export interface AccessKey {
  readonly id: string;
  readonly secret: string;
}

/** Reads the key from a file as `thalweg --credentials` takes it. */
export function readAccessKey(path: string): AccessKey {
  let text: string;
  try {
    // A comment may be in another encoding.
    text = decode(readFileSync(path), { fatal: false });
  } catch (error) {
    throw new InvalidRequestError(`cannot read the access key in ${path}: ${messageOf(error)}`, { cause: error });
  }
  const key = keyIn(text);
  if (key === undefined || (key.id + key.secret).includes("\uFFFD")) {
    throw new InvalidRequestError(
      `${path}: the file contains no access key: expected the lines \`aws_access_key_id = ID\` and ` +
        "`aws_secret_access_key = SECRET`, or the JSON that `thalweg admin access-key create` prints",
    );
  }
  if (key.secret.startsWith("sealed:")) {
    throw new InvalidRequestError(
      `${path}: the secret is sealed and can be read only by the \`thalweg\` command: create a key for this program ` +
        "with `thalweg admin access-key create`",
    );
  }
  return key;
}

/** The key that the environment names, in the order of the `thalweg` command. */
export function findAccessKey(environment: NodeJS.ProcessEnv): AccessKey | undefined {
  const path = environment.THALWEG_CREDENTIALS?.trim();
  if (path) return readAccessKey(path);
  const id = environment.AWS_ACCESS_KEY_ID?.trim();
  const secret = environment.AWS_SECRET_ACCESS_KEY?.trim();
  return id && secret ? { id, secret } : undefined;
}

/** The value of `authorization` that shows the key with one call. The secret stays here. */
export function authorize(key: AccessKey, method: string): string {
  const claim = `${key.id}:${Date.now()}:${randomBytes(8).toString("hex")}`;
  const signature = createHmac("sha256", key.secret).update(`${claim}:${method}`).digest("hex");
  return `THALWEG-HMAC-SHA256 ${claim}:${signature}`;
}

/** Editors on Windows save UTF-16, and put a byte order mark in front. The decoder removes the mark. */
export function decode(content: Buffer, options = { fatal: true }): string {
  const mark = content.subarray(0, 2).toString("hex");
  const encoding = mark === "fffe" ? "utf-16le" : mark === "feff" ? "utf-16be" : "utf-8";
  return new TextDecoder(encoding, options).decode(content);
}

function keyIn(text: string): AccessKey | undefined {
  let found: { id?: unknown; secret?: unknown } | null;
  try {
    found = JSON.parse(text) as typeof found;
  } catch {
    found = linesOfDefaultProfile(text);
  }
  const { id, secret } = found ?? {};
  return typeof id === "string" && typeof secret === "string" ? { id, secret } : undefined;
}

const LINE = /^(?:export\s+|set\s+|\$env:)?(aws_access_key_id|aws_secret_access_key)[=\s]+(.*)$/i;
/** Pasted text often has invisible characters around it. */
const INVISIBLE_ENDS = /^[\s\p{C}]+|[\s\p{C}]+$/gu;

function linesOfDefaultProfile(text: string): { id?: string | undefined; secret?: string | undefined } {
  const found: { id?: string | undefined; secret?: string | undefined } = {};
  let isDefault = true;
  for (const line of text.split("\n").map((line) => withoutComment(line).replace(INVISIBLE_ENDS, ""))) {
    if (line.startsWith("[")) isDefault = /^\[\s*default\s*\]/.test(line);
    const [, name, given] = LINE.exec(line) ?? [];
    if (!isDefault || name === undefined) continue;
    const value = given?.replace(/^["']+|["']+$/g, "");
    found[name.toLowerCase() === "aws_access_key_id" ? "id" : "secret"] = value === "" ? undefined : value;
  }
  return found;
}

/** A comment begins with `#` or `;` after white space, unless that is quoted or begins the value. */
function withoutComment(line: string): string {
  for (const { index } of line.matchAll(/(?<=\s)[#;]/g)) {
    const before = line.slice(0, index);
    const isQuoted = ['"', "'"].some((quote) => before.split(quote).length % 2 === 0);
    if (!isQuoted && /\]|[^=\s][=\s]+[^=\s]/.test(before)) return before;
  }
  return line;
}
