// A small shop on the cluster in THALWEG_ENDPOINT, with something wrong in each corner: one customer orders most, a worker
// of `billing` hangs at one record, a webhook and a delivery refuse some records, a queue has dead letters, and neither
// a function nor a schedule has a program that runs it.
// To look at it: `thalweg dev`, then `THALWEG_BIN=thalweg node shop.mjs 600` keeps it busy for ten minutes.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

const BIN = process.env.THALWEG_BIN;
const PATIENCE_MS = 120_000;
export const HOT_KEY = "customer-7";

/** Runs a command, and returns the JSON lines that it has printed. */
export function thalweg(words, input = "") {
  return new Promise((resolve, reject) => {
    const all = typeof words === "string" ? words.split(" ") : words;
    const child = execFile(BIN, all, { maxBuffer: 1 << 26 }, (error, printed) => {
      if (error) reject(error);
      else resolve(printed.split("\n").flatMap((line) => (line ? [line.startsWith("{") ? JSON.parse(line) : line] : [])));
    });
    child.stdin.on("error", () => {}).end(input);
  });
}

/** Repeats an attempt until it does not throw. */
export async function eventually(attempt) {
  for (const end = Date.now() + PATIENCE_MS; ; await sleep(500)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

function order(number, customer, item = ["kettle", "lamp", "towel", "teapot", "radio"][number % 5]) {
  const total = (((number * 37) % 9_000) + 500) / 100;
  return `customer-${customer}:${JSON.stringify({ order: 1_000 + number, customer: { id: customer }, item, total })}\n`;
}

/** Stores a schedule as `thalweg sql schedule create` does, which needs a second program. */
function loadSchedule() {
  const query = "SELECT item, sum(total) AS revenue\nFROM orders\nGROUP BY item";
  const timing = { every_ms: 60_000, over_ms: 60_000, delay_ms: 0 };
  const schedule = { name: "revenue", query, into: "totals", timing, tables: { orders: {} }, created: Date.now() };
  const progress = { end: Date.now() - (Date.now() % 60_000), windows: 0, expired_windows: 0, rows: 0, unfit_rows: 0 };
  const fields = { name: "revenue", schedule: JSON.stringify(schedule), progress: JSON.stringify(progress), version: `${schedule.created}-0` };
  const Table = {
    KeySchema: [{ AttributeName: "name", KeyType: "HASH" }],
    AttributeDefinitions: [{ AttributeName: "name", AttributeType: "S" }],
  };
  const item = Object.fromEntries(Object.entries(fields).map(([name, S]) => [name, { S }]));
  return thalweg("table load thalweg-sql-schedules - --timeout 2m", JSON.stringify({ Table, Items: [item] }));
}

/** Sets the shop up, and keeps orders coming for at most `seconds`. Returns what ends it. */
export async function openShop(seconds) {
  const webhook = createServer(async (request, response) => {
    const body = Buffer.concat(await request.toArray()).toString();
    response.writeHead(body.includes("anvil") ? 500 : 200).end();
  });
  await once(webhook.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${webhook.address().port}/mail`;
  await thalweg("stream create orders --shards 4 --tag team=checkout --timeout 2m");
  await thalweg("stream create refunds --timeout 2m");
  await thalweg("stream split orders 0 --timeout 2m");
  // A new cluster takes jobs when it has raised its feature level.
  await eventually(() => thalweg("deliver create archive --stream orders --to s3://lake/orders/ --every 5min"));
  await thalweg(`trigger create mail --stream refunds --url ${url} --from trim-horizon --batch-size 1 --retries 0 --dead-letters unsent`);
  await thalweg("put refunds --key-from prefix", order(1, 3) + order(2, 9, "anvil") + order(3, 4));
  await thalweg("stream create visits --timeout 2m");
  await thalweg("put visits --key-from prefix", `a:{"region":"eu"}\nb:{"page":"/lamps","seconds":12}\nc:GET /kettles\n`);
  await thalweg("deliver create by-region --stream visits --to s3://lake/!{partitionKeyFromQuery:r}/ --partition-by r=.region --every 1s");
  await thalweg("stream create totals --timeout 2m");
  await thalweg("function create report");
  await thalweg("trigger create reports --stream totals --function report");
  await loadSchedule();
  const children = [];
  const start = (words, ...handler) => {
    children.push(spawn(BIN, [...words.split(" "), ...handler], { stdio: ["pipe", "ignore", "ignore"], timeout: seconds * 1_000 }));
    return children.at(-1);
  };
  const shell = (atAnvil) => ["sh", "-c", `while read -r r; do case $r in *anvil*) ${atAnvil};; esac; echo; done`];
  start("work orders --group billing --member billing-1 --", ...shell("cat > /dev/null"));
  start("work refunds --queue bank --retries 0 --", ...shell("exit 1"));
  const { stdin } = start("put orders --key-from prefix");
  stdin.on("error", () => {}).write(order(0, 42, "gramophone") + order(1, 7, "anvil"));
  let number = 2;
  const orders = setInterval(() => {
    for (let count = 0; count < 10; count++, number++) stdin.write(order(number, count < 6 ? 7 : 100 + ((number * 7_919) % 400)));
  }, 200);
  const close = () => {
    clearInterval(orders);
    clearTimeout(closing);
    for (const child of children) child.kill("SIGKILL");
    webhook.close().closeAllConnections();
  };
  const closing = setTimeout(close, seconds * 1_000);
  return close;
}

if (import.meta.url === pathToFileURL(process.argv[1]).href) await openShop(Number(process.argv[2] ?? 60));
