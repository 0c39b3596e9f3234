/** What a program gets for wrong input, and when the cluster is away. */

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { Metadata, status } from "@grpc/grpc-js";

import {
  type AccessKey,
  AlreadyExistsError,
  AuthenticationError,
  Cluster,
  GroupNotFoundError,
  Groups,
  InvalidRequestError,
  Producer,
  StreamNotFoundError,
  Streams,
  ThalwegError,
  UnavailableError,
  Worker,
} from "../src/index.js";
import { readAccessKey } from "../src/access-key.js";
import { Attempts } from "../src/attempts.js";
import { clearest, fromStatus } from "../src/errors.js";
import { remedyOfHandshake } from "../src/handshake.js";
import { DevCluster, eventually, refusingAddress, WAIT_MS } from "./support/dev-cluster.js";
import { detailsOf } from "./support/fake-node.js";

/** A cluster that requires access keys, and accepts TLS. */
let cluster: DevCluster;
before(async () => {
  cluster = await DevCluster.start("--auth", "--tls");
});
after(() => cluster.stop());

/** Checks the class of an error and its message. */
const says = (kind: typeof ThalwegError, text: RegExp) => (error: unknown) => {
  assert.ok(error instanceof kind, String(error));
  assert.match(error.message, text);
  return true;
};

test("a stream or group that does not exist is named", async () => {
  const options = { cluster: cluster.client(), timeoutMs: WAIT_MS, connectTimeoutMs: WAIT_MS };
  const groups = new Groups(options);
  const missing = says(StreamNotFoundError, /stream `nothing` does not exist/);
  await assert.rejects(groups.create("nothing", "readers"), missing);
  await assert.rejects(new Streams(options).describe("nothing"), missing);
  await assert.rejects(
    new Worker("nothing", "readers", options).run(() => undefined),
    missing,
  );
  const stream = await cluster.stream();
  await assert.rejects(groups.describe(stream, "other"), says(GroupNotFoundError, /no consumer group `other`/));
  const reading = async (): Promise<void> => {
    for await (const record of new Worker(stream, "other", options)) assert.fail(record.sequenceNumber);
  };
  await assert.rejects(reading(), says(GroupNotFoundError, /create it first/));
});

test("streams are created, described, listed, scaled and deleted", async () => {
  const streams = cluster.streams();
  const made = await streams.create("payments", { shards: 2, retentionHours: 48 });
  assert.deepEqual([made.shards, made.retentionHours, made.maxRecordBytes], [2, 48, 1024 * 1024]);
  await assert.rejects(streams.create("payments"), says(AlreadyExistsError, /payments/));
  await streams.scale("payments", 3);
  assert.ok((await streams.list()).some(({ name }) => name === "payments"));
  await streams.delete("payments");
  await assert.rejects(streams.describe("payments"), StreamNotFoundError);
});

test("groups are created, listed, moved and deleted", async () => {
  const [groups, stream] = [cluster.groups(), await cluster.stream()];
  const hourAgo = new Date(Date.now() - 3_600_000);
  const made = await groups.create(stream, "archive", { start: hourAgo });
  assert.deepEqual(made.startedAt, hourAgo);
  const names = async (): Promise<string[]> => (await groups.list(stream)).map(({ name }) => name);
  assert.deepEqual(await names(), ["archive", "readers"]);
  await assert.rejects(groups.create(stream, "archive", { start: "latest" }), AlreadyExistsError);
  assert.ok((await groups.seek(stream, "archive", "trim-horizon")).generation > made.generation);
  await groups.delete(stream, "archive");
  assert.deepEqual(await names(), ["readers"]);
  const wrong = groups.create(stream, "archive", { start: "newest" as "latest" });
  await assert.rejects(
    wrong,
    says(InvalidRequestError, /newest is not a valid start position: expected "trim-horizon"/),
  );
});

test("access keys and TLS come from options and the environment", async () => {
  const [stream, endpoint] = [await cluster.stream(), cluster.endpoint];
  const list = (made?: Cluster): Promise<unknown> => new Groups({ cluster: made, timeoutMs: 10_000 }).list(stream);
  await assert.rejects(list(new Cluster({ endpoints: endpoint })), says(AuthenticationError, /AWS_ACCESS_KEY_ID/));
  const unknown = new Cluster({ endpoints: endpoint, credentials: { id: "nokey", secret: "x" } });
  await assert.rejects(list(unknown), says(AuthenticationError, /no access key `nokey`/));
  const environment = process.env;
  try {
    process.env = { ...environment, THALWEG_CREDENTIALS: cluster.credentials, THALWEG_ENDPOINT: `https://${endpoint}` };
    await assert.rejects(list(), says(UnavailableError, /certificate/));
    process.env.THALWEG_TLS_AUTHORITY = cluster.authority;
    assert.equal((await new Groups({ timeoutMs: WAIT_MS }).list(stream)).length, 1);
  } finally {
    process.env = environment;
  }
});

/** It has signed no certificate of the cluster. */
const OTHER_AUTHORITY = `-----BEGIN CERTIFICATE-----
MIIBdzCCAR2gAwIBAgIUaN2f4CbRsp1o/cyMgSDfgw8TO6IwCgYIKoZIzj0EAwIw
EDEOMAwGA1UEAwwFb3RoZXIwIBcNMjYxMjIyMTMwNTQ3WhgPMjEyNjExMjgxMzA1
NDdaMBAxDjAMBgNVBAMMBW90aGVyMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
9dI147MzybDRoa+W4UKA95Zii1XIyZhoiCxsRxWFMzkQLBcskxa1/T4VMjBKJo2b
bc0k/xfa0Z7lmvDs3UQoW6NTMFEwHQYDVR0OBBYEFIoQszyINV34RLZHlamYsgzH
R8/3MB8GA1UdIwQYMBaAFIoQszyINV34RLZHlamYsgzHR8/3MA8GA1UdEwEB/wQF
MAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIhAJmYk3Aa55TjaoWAgR1KF7RZFvJCJ5nT
xY9icphluXNPAiAwNGofrlQc1tGiNOhRACPOm6mjLJbv4PenNhVzIgrGIQ==
-----END CERTIFICATE-----
`;

test("a TLS file that is renewed on disk is used by the next connection", async () => {
  const [stream, folder] = [await cluster.stream(), mkdtempSync(join(tmpdir(), "thalweg-tls-"))];
  const tlsAuthority = join(folder, "authority.pem");
  writeFileSync(tlsAuthority, OTHER_AUTHORITY);
  const groups = new Groups({ cluster: cluster.client({ tlsAuthority }), timeoutMs: WAIT_MS });
  writeFileSync(tlsAuthority, readFileSync(cluster.authority));
  assert.equal((await groups.list(stream)).length, 1);
  // While a file is being written, the earlier one serves.
  writeFileSync(tlsAuthority, "");
  assert.equal((await groups.list(stream)).length, 1);
  rmSync(folder, { recursive: true });
});

test("a certificate that does not fit fails what is new at once, and a running worker waits for another", async () => {
  const [stream, folder, lines] = [await cluster.stream(), mkdtempSync(join(tmpdir(), "thalweg-tls-")), [] as string[]];
  const [tlsAuthority, relay] = [join(folder, "authority.pem"), await startRelay()];
  writeFileSync(tlsAuthority, readFileSync(cluster.authority));
  const log = (line: string): number => lines.push(line);
  const options = { cluster: cluster.client({ tlsAuthority, endpoints: relay.endpoints, log }) };
  const running = new Worker(stream, "readers", options);
  const remedy = /certificate of 127.* is signed by an untrusted certificate authority: specify .*`tlsAuthority`/;
  const seen: string[] = [];
  cluster.put(stream, ["key:a"]);
  await running.run(async (record) => {
    seen.push(record.data.toString());
    if (seen.length === 2) running.stop();
    if (seen.length > 1) return;
    writeFileSync(tlsAuthority, OTHER_AUTHORITY);
    const began = Date.now();
    const refused = says(UnavailableError, remedy);
    await assert.rejects(new Groups({ ...options, timeoutMs: WAIT_MS }).list(stream), refused);
    await assert.rejects(new Producer(stream, options).send({ partitionKey: "key", data: "" }), refused);
    const other = new Worker(stream, "readers", { ...options, connectTimeoutMs: WAIT_MS });
    await assert.rejects(
      other.run(() => undefined),
      refused,
    );
    assert.ok(Date.now() - began < WAIT_MS / 3);
    relay.cut();
    await eventually(() => lines.some((line) => remedy.test(line)));
    writeFileSync(tlsAuthority, readFileSync(cluster.authority));
    cluster.put(stream, ["key:b"]);
  });
  assert.equal(seen.length, 2);
  relay.close();
  rmSync(folder, { recursive: true });
});

test("a certificate must name the IP address that the client has connected to", async () => {
  const [stream, relay] = [await cluster.stream(), await startRelay("127.0.0.2")];
  const client = cluster.client({ tlsAuthority: cluster.authority, endpoints: relay.endpoints });
  const groups = new Groups({ cluster: client, timeoutMs: WAIT_MS });
  try {
    await assert.rejects(
      groups.list(stream),
      says(UnavailableError, /certificate of 127\.0\.0\.2.* does not match the host name/),
    );
  } finally {
    relay.close();
  }
});

test("a deleted access key ends a worker and fails records", async () => {
  const stream = await cluster.stream();
  const key = JSON.parse(cluster.command(["admin", "access-key", "create"])) as AccessKey;
  const options = { cluster: cluster.client({ credentials: key }), connectTimeoutMs: WAIT_MS };
  const refused = says(AuthenticationError, new RegExp(`access key \`${key.id}\``));
  const producer = new Producer(stream, options);
  await producer.send({ partitionKey: "key", data: "a" });
  let deleted = 0;
  const reading = async (): Promise<void> => {
    for await (const record of new Worker(stream, "readers", options)) {
      assert.equal(record.data.toString(), "a");
      cluster.command(["admin", "access-key", "rm", key.id]);
      deleted = Date.now();
    }
  };
  await assert.rejects(reading(), refused);
  await assert.rejects(producer.send({ partitionKey: "key", data: "b" }), (error: ThalwegError) => {
    return refused(error) && !error.perhapsApplied;
  });
  assert.ok(Date.now() - deleted < WAIT_MS);
  await producer.close();
});

test("a cluster that does not answer is reported with its address", async () => {
  const { address, release } = await refusingAddress();
  const away = { cluster: new Cluster({ endpoints: address, log: () => undefined }) };
  const unreachable = says(UnavailableError, new RegExp(`${address}.*ECONNREFUSED.*THALWEG_ENDPOINT`, "s"));
  await assert.rejects(new Groups({ ...away, timeoutMs: 5_000 }).list("orders"), unreachable);
  const worker = new Worker("orders", "readers", { ...away, connectTimeoutMs: 5_000 });
  await assert.rejects(
    worker.run(() => undefined),
    unreachable,
  );
  release();
});

test("a signal ends a call", async () => {
  const sockets: Socket[] = [];
  const listener = createServer((socket) => sockets.push(socket));
  const silent = new Cluster({ endpoints: `127.0.0.1:${await listen(listener)}` });
  const listing = new Streams({ cluster: silent }).list({ signal: AbortSignal.timeout(50) });
  await assert.rejects(listing, { name: "TimeoutError" });
  for (const socket of sockets) socket.destroy();
  listener.close();
});

test("a worker connects again and gets what was not acknowledged", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b"]);
  const relay = await startRelay();
  const lines: string[] = [];
  const { endpoints } = relay;
  const options = {
    cluster: cluster.client({ endpoints, log: (line) => lines.push(line) }),
    autoAck: false,
    connectTimeoutMs: WAIT_MS,
  };
  const seen: string[] = [];
  for await (const record of new Worker(stream, "readers", options)) {
    seen.push(record.data.toString());
    if (seen.length === 2) relay.cut();
    if (seen.length === 4) break;
  }
  assert.deepEqual(seen, ["a", "b", "a", "b"]);
  assert.match(lines[0]!, /the worker is reconnecting: no answer from 127.0.0.1/);
  relay.close();
});

test("endpoints are taken as people paste them, and others refused", () => {
  const given = " HTTP://127.0.0.1:4567/ ,[::1]:4567,\ufeffnode-1.example.com:4567\r\n,http://thalweg.internal";
  const expected = ["127.0.0.1:4567", "[::1]:4567", "node-1.example.com:4567", "thalweg.internal:80"];
  assert.deepEqual(new Cluster({ endpoints: given }).addresses, expected);
  for (const wrong of [
    "localhost",
    "http://host:1/path",
    "ftp://host:1",
    "host:0",
    "a b:1",
    "::1",
    "host:x",
    "h:70000",
  ]) {
    assert.throws(
      () => new Cluster({ endpoints: wrong }),
      says(InvalidRequestError, /is not an endpoint: expected host/),
    );
  }
  assert.throws(() => new Cluster({ endpoints: [] }), says(InvalidRequestError, /is empty: specify/));
});

test("a file with an access key is read as people save it", () => {
  const folder = mkdtempSync(join(tmpdir(), "thalweg-key-"));
  const path = join(folder, "key");
  const profile = "[default]\naws_access_key_id=AK1\naws_secret_access_key=s/1=\n[other]\naws_access_key_id=B";
  const files = [
    "aws_access_key_id = AK1\naws_secret_access_key = s/1=\n",
    "\ufeffexport AWS_ACCESS_KEY_ID=AK1\r\nexport AWS_SECRET_ACCESS_KEY='s/1='\r\n",
    '$env:AWS_ACCESS_KEY_ID = "AK1"\r\n$env:AWS_SECRET_ACCESS_KEY = "s/1="\r\n',
    Buffer.from(`\ufeff${profile}`, "utf16le"),
    '{"id": "AK1", "secret": "s/1="}',
  ];
  for (const content of files) {
    writeFileSync(path, content);
    assert.deepEqual(readAccessKey(path), { id: "AK1", secret: "s/1=" });
  }
  writeFileSync(path, "hello");
  assert.throws(
    () => readAccessKey(path),
    says(InvalidRequestError, /key: the file contains no access key: expected the lines/),
  );
  writeFileSync(path, "aws_access_key_id = AK1\naws_secret_access_key = sealed:AbC=\n");
  assert.throws(() => readAccessKey(path), says(InvalidRequestError, /thalweg admin access-key create/));
  rmSync(folder, { recursive: true });
  assert.throws(() => readAccessKey(path), says(InvalidRequestError, /cannot read the access key in/));
});

test("the shared credentials files are read as in every language", () => {
  const folder = process.env.CREDENTIALS ?? join(__dirname, "../../../../tests/clients/conformance/credentials");
  for (const row of readFileSync(join(folder, "expected.tsv"), "utf8").trimEnd().split("\n")) {
    const [name, id, secret] = row.split("\t");
    const read = (): AccessKey => readAccessKey(join(folder, name!));
    if (id === undefined) assert.throws(read, says(InvalidRequestError, /contains no access key/), name);
    else assert.deepEqual(read(), { id, secret }, name);
  }
});

test("the remedy for a failed handshake is named, unless the next attempt may succeed", () => {
  const cases: [string, RegExp | undefined][] = [
    ["Error: certificate has expired", /expired: renew it/],
    ["Error: certificate is not yet valid", /correct the clock/],
    [
      "Hostname/IP does not match certificate's altnames: IP: 127.0.0.1 is not in the cert's list:",
      /match the host name/,
    ],
    ["error:0A00010B:SSL routines:ssl3_get_record:wrong version number", /does not use TLS: use http:\/\/node:1/],
    [
      "SSL routines:ssl3_read_bytes:tlsv13 alert certificate required",
      /rejected the client certificate.*`tlsCertificate`/,
    ],
    ["Error: self-signed certificate in certificate chain", /`tlsAuthority`/],
    ["Error: connect ECONNREFUSED 127.0.0.1:1", undefined],
    ["Client network socket disconnected before secure TLS connection was established", undefined],
  ];
  for (const [said, remedy] of cases) {
    const found = remedyOfHandshake("node:1", said);
    if (remedy === undefined) assert.equal(found, undefined);
    else assert.match(found!, remedy);
  }
});

test("a certificate that expires ends nothing that has worked", () => {
  const metadata = new Metadata();
  metadata.set("grpc-status-details-bin", detailsOf("UNAUTHENTICATED"));
  const details = "this port accepts only clients with a valid certificate";
  const expired = fromStatus({ code: status.UNAUTHENTICATED, details, metadata }, "node:1");
  assert.ok(expired instanceof AuthenticationError);
  const attempts = new Attempts(["node:1"]);
  assert.ok(attempts.isFinal(expired, 0));
  attempts.hasReached = true;
  for (const ms of [0, 2_000, 600_000]) assert.ok(!attempts.isFinal(expired, ms));
});

test("an attempt that runs out of time does not hide the cause", () => {
  const refused = new UnavailableError("certificate verify failed", { reason: "OUTCOME_UNKNOWN" });
  const late = new UnavailableError("Deadline exceeded", { reason: "TIMEOUT" });
  assert.equal(clearest(refused, late), refused);
  assert.equal(clearest(undefined, late), late);
  assert.equal(clearest(late, refused), refused);
});

/** Passes connections on to the cluster, until they are cut. */
async function startRelay(address = "127.0.0.1"): Promise<{ endpoints: string; cut: () => void; close: () => void }> {
  const sockets: Socket[] = [];
  const [host, port] = cluster.endpoint.split(":");
  const relay = createServer((client) => {
    const node = connect(Number(port), host);
    sockets.push(client, node);
    for (const [from, to] of [[client, node] as const, [node, client] as const]) {
      from.on("error", () => to.destroy()).pipe(to);
    }
  });
  const cut = (): void => {
    for (const socket of sockets.splice(0)) socket.destroy();
  };
  return { endpoints: `${address}:${await listen(relay, address)}`, cut, close: () => relay.close() };
}

async function listen(listener: ReturnType<typeof createServer>, address = "127.0.0.1"): Promise<number> {
  await new Promise<void>((resolve) => listener.listen(0, address, resolve));
  return (listener.address() as { port: number }).port;
}
