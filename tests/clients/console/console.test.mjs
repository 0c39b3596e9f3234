// What the console promises, in a real browser, on the shop of shop.mjs. The cluster is a new one of `thalweg dev --auth`.
// With SCREENSHOTS=FOLDER it saves a picture of each page: light, dark and narrow.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { dirname } from "node:path";
import { after, before, test } from "node:test";

import axe from "axe-core";

import { CONSOLE, NODE, launch, logIn, newPage } from "./browser.mjs";
import { HOT_KEY, eventually, openShop, thalweg } from "./shop.mjs";

const SHOP_SECONDS_MAX = 1_500;
const MARKUP = "<img src=x onerror=alert(1)>";
const PAGES = {
  streams: "./",
  stream: "stream?stream=orders",
  shards: "shards?stream=orders",
  shard: "shard?stream=orders&shard=4",
  records: "records?stream=orders&at=-5s",
  readers: "readers",
  group: "group?stream=orders&name=billing",
  delivery: "delivery?name=archive",
  trigger: "trigger?name=mail",
  queue: "queue?name=bank",
  letters: "letters?stream=unsent",
  refused: "refused?name=by-region",
  functions: "functions",
  function: "function?name=report",
  schedules: "schedules",
  schedule: "schedule?name=revenue",
  create: "change?action=create&name=parcels&shards=2",
  delete: "change?action=delete&stream=orders",
  cluster: "cluster",
  events: "events",
  change: "change?action=seek&stream=orders&name=billing&to=oldest",
  missing: "stream?stream=none",
  login: "login",
};

let browser, closeShop, page, faults, session;

before(async () => {
  [browser, closeShop] = await Promise.all([launch(), openShop(SHOP_SECONDS_MAX)]);
  ({ page, faults } = await newPage(browser, { timezoneId: "Asia/Kolkata", permissions: ["clipboard-read", "clipboard-write"] }));
  await logIn(page);
  session = await page.context().storageState();
});

after(async () => {
  closeShop?.();
  await browser?.close();
});

/** A test after which the shared page must have had no fault. */
function promise(name, body) {
  test(name, async () => {
    await body();
    assert.deepEqual(faults.splice(0), []);
  });
}

const link = (name, of = page) => of.getByRole("link", { name, exact: typeof name === "string" }).first();
const button = (name, of = page) => of.getByRole("button", { name, exact: true }).first();
const text = (selector, of = page) => of.locator(selector).first().textContent();

/** Opens a page again and again, until it has a text. */
function shows(address, wanted, of = page) {
  return eventually(async () => {
    await of.goto(address);
    assert.match(await text("main", of), wanted);
  });
}

async function screenshot(name) {
  const folder = process.env.SCREENSHOTS;
  if (folder) await page.screenshot({ path: `${folder}/${name}.png`, fullPage: true, caret: "initial" });
}

async function listen(handler) {
  const server = createServer(handler);
  await once(server.listen(0, "127.0.0.1"), "listening");
  after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

promise("which shard is hot, and because of which key", async () => {
  await page.goto("./");
  await link(/is hot/).click();
  await page.getByText(new RegExp(`Shard 4 is hot.* ${HOT_KEY} accounts for \\d+\\s% of`)).waitFor();
  assert.match(await text(".note"), /A split would not help/);
  const [hottest] = await thalweg("stream hot orders");
  assert.deepEqual([hottest.hot, hottest.keys[0].key, hottest.advice], [true, HOT_KEY, "spread-key"]);
});

promise("what a customer ordered at a time of the viewer's day", async () => {
  const [{ arrived }] = await thalweg("tail orders --shard 3 --from trim-horizon -n 1");
  const clock = new Date(arrived).toLocaleTimeString("en-GB", { timeZone: "Asia/Kolkata" });
  await eventually(async () => {
    await page.goto("records?stream=orders");
    await page.getByLabel("Partition key", { exact: true }).fill("42");
    await page.getByLabel("Around").fill(clock);
    await button("Show").click();
    await link("customer-42").click({ timeout: 20_000 });
  });
  await page.getByText("1 record found").waitFor();
  assert.match(await text("#summary"), /in shard 3, with nothing left to read/);
  assert.match(await text(".moment"), new RegExp(clock));
  await link(new RegExp(clock)).click();
  await link("Download").waitFor();
  assert.match(await text(".data"), /"item": "gramophone"/);
  await shows("records?stream=orders&text=customer.id+%3D+42", /1 record found.*gramophone/);
});

promise("why a group is late", async () => {
  await shows("./", /billing.*late.*is not acknowledging/);
  await link("billing").click();
  await page.getByText(/billing-1 has held records for/).waitFor();
  await link("See that record").click();
  await page.getByText(/anvil|customer-\d+/).first().waitFor();
});

promise("charts have the past, and read out a step in the viewer's time", async () => {
  await shows(PAGES.stream, /Records writtenpeak [1-9].*Bytes writtenpeak [1-9]/);
  await page.locator(".chart").first().press("ArrowLeft");
  const { start, step, values } = await page.locator(".chart").first().evaluate((chart) => ({ ...chart.dataset }));
  const clock = (index) => new Date(Number(start) + index * step).toLocaleTimeString("en-GB", { timeZone: "Asia/Kolkata" });
  assert.ok(values.split("|").map((value, index) => `${value} at ${clock(index)}`).includes(await text(".chart output")));
  await link("Day").click();
  await page.getByText(/Averages over 10\smin\. Grey areas have no data/).waitFor();
  await page.locator(".plot").first().hover();
  assert.match(await text(".chart output"), /^no data at/);
  await shows(PAGES.group, /Lagpeak \d+\s(s|min)/);
  await shows(PAGES.schedule, /sum\(total\).*Lagpeak \d/s);
  await shows(PAGES.cluster, /Disk of node 1.*Free on its diskpeak [1-9]/);
});

promise("a narrow window shows the reason beside a long name", async () => {
  const before = page.viewportSize();
  await page.setViewportSize({ width: 1000, height: 800 });
  await shows("readers", /Reason/);
  const hidden = await page.locator(".table").evaluate((table) => {
    table.querySelector("tbody th").textContent = "0".repeat(36);
    return table.scrollWidth - table.clientWidth;
  });
  await page.setViewportSize(before);
  assert.equal(hidden, 0);
  await shows(PAGES.stream, /Records\/s, last minute/);
});

promise("a search takes a condition, and says if it is broken", async () => {
  const search = (wanted) => `records?${new URLSearchParams({ stream: "orders", text: wanted })}`;
  await shows(search("total > 80 AND item = 'lamp'"), /[1-9]\d* records found where total > 80/);
  const orders = (await page.locator("summary").allTextContents()).map((line) => JSON.parse(line));
  assert.ok(orders.every(({ total, item }) => total > 80 && item === "lamp"));
  assert.match(await text(".command code"), / --where 'total > 80 /);
  await shows(search("data.total > 80"), /Write field names without the data\. prefix/);
  await shows(search("total >"), /searched as plain text, not as a condition/);
  const following = Array.from({ length: 8 }, (_, tab) => page.request.get(`${search(`absent-${tab}`)}&follow=on`));
  const answers = await Promise.all([...following, page.request.get(search("gramophone"))]);
  for (const answer of answers) assert.match(await answer.text(), /Following\.|1 record found/);
});

promise("JSON unfolds in the list, and right-to-left text stays beside its name", async () => {
  await thalweg("stream create names --timeout 2m");
  await thalweg("put names --key k", JSON.stringify({ שם: "דנה", עיר: "חיפה", 7: 80, rest: "x".repeat(300), last: true }));
  await shows("records?stream=names", /1 record/);
  const lefts = await page.locator("summary > *").evaluateAll((tokens) => tokens.map((token) => token.getBoundingClientRect().left));
  assert.equal(lefts.length, 8);
  assert.deepEqual(lefts, lefts.toSorted((one, other) => one - other));
  await page.locator("summary").click();
  assert.match(await text("details .data"), /\n {2}"last": true\n/);
  await screenshot("unfolded");
});

promise("each failure has its own remark, and refused records have their reasons", async () => {
  await shows("readers?name=bank", /Last error: .*exit status: 1/);
  await shows("readers?name=mail", /Last error: .*500/);
  await shows(PAGES.functions, /reportno runtime.*trigger reports.*thalweg function run report/);
  await shows(PAGES.schedules, /revenue.*orders.*totals.*thalweg sql worker/);
  await shows(PAGES.refused, /GET \/kettles/);
  assert.match(await text("tr:has-text('/lamps') .wrap"), /no partition key r: it is missing/);
  assert.match(await text("tr:has-text('/kettles') .wrap"), /JSON/);
  assert.equal(await page.locator("tbody tr").count(), 2);

  const [key] = await thalweg("admin access-key create --allow Describe*");
  const { page: viewer } = await newPage(browser);
  await viewer.request.post("login", { form: { id: key.id, secret: key.secret } });
  await shows(PAGES.refused, /Refused records.*does not allow Get/, viewer);
  await viewer.context().close();
});

promise("a large backlog has the same size in the list and on the page of its reader", async () => {
  await thalweg("stream create backlog --timeout 2m");
  await thalweg("group create slow --stream backlog --from oldest");
  await thalweg("put backlog --key k --timeout 2m", `${"x".repeat(200)}\n`.repeat(20_000));
  await shows("readers?stream=backlog", /about 20,000/);
  await shows("group?stream=backlog&name=slow", /Records waitingabout 20,000/);
});

promise("each page is accessible, light and dark, and fits a phone", async () => {
  await shows(PAGES.queue, /exit status: 1/);
  await shows(PAGES.letters, /trigger:mail.*500/);
  for (const [name, address] of Object.entries(PAGES)) {
    await page.goto(address);
    await page.evaluate(axe.source);
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      const { violations } = await page.evaluate("axe.run()");
      assert.deepEqual(violations.map(({ id, nodes }) => `${name}, ${colorScheme}: ${id} at ${nodes[0].html}`), []);
      await screenshot(`${name}-${colorScheme}`);
    }
    await page.setViewportSize({ width: 390, height: 800 });
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 390, name);
    for (const reason of await page.locator("td.wrap:visible").all()) {
      const { x, width } = await reason.boundingBox();
      assert.ok(x + width <= 390, `${name}: a reason is out of sight`);
    }
    await screenshot(`${name}-narrow`);
    await page.setViewportSize({ width: 1280, height: 720 });
  }
});

promise("the text of users stays text, and numbers stay whole", async () => {
  const [key, number] = [`-'"$(x) ${MARKUP}`, "1234567890".repeat(6)];
  await thalweg(["stream", "create", "texts", "--timeout", "2m"]);
  const put = (partition_key, data) => thalweg("put texts --input json", JSON.stringify({ partition_key, data }));
  await put("turned\u202eabc", "nul\0line\nend");
  await put(key, `{"n":${number},"html":"${MARKUP}"}`);
  await shows("records?stream=texts", /2 records/);
  const cells = await page.locator("tbody td.clip, tbody summary").allTextContents();
  assert.deepEqual(cells, [key, `{"n":${number},"html":"${MARKUP}"}`, "turnedU+202Eabc", "nul␀line␊end"]);
  await link(key).click();
  await page.getByText("1 record found").waitFor();
  assert.equal(await page.getByLabel("Partition key", { exact: true }).inputValue(), key);
  await page.locator("tbody th a").click();
  assert.equal(await text(".data"), `{\n  "n": ${number},\n  "html": "${MARKUP}"\n}`);
  const [download] = await Promise.all([page.waitForEvent("download"), link("Download").click()]);
  assert.equal(Buffer.concat(await (await download.createReadStream()).toArray()).toString(), cells[1]);

  await page.goto(`change?${new URLSearchParams({ action: "put", stream: "texts", key, data: "-a\n\u202e'b" })}`);
  await button("Copy").click();
  await button("Copied").waitFor();
  const copied = await page.evaluate("navigator.clipboard.readText()");
  execFileSync("bash", ["-c", copied], { env: { ...process.env, PATH: `${dirname(process.env.THALWEG_BIN)}:${process.env.PATH}` } });
  const last = (await thalweg("tail texts --from trim-horizon -n 3")).at(-1);
  assert.deepEqual([last.partition_key, last.data], [key, "-a\n\u202e'b"]);
});

promise("a record of 10 MiB makes small pages, and the first page is below 60 KB", async () => {
  await thalweg("stream create large --max-record-size 10MiB --timeout 2m");
  await thalweg("put large --key k --timeout 2m", "x".repeat((10 << 20) - 1));
  await shows("records?stream=large", /1 record\..*10\.00 MiB/);
  await page.locator("tbody th a").click();
  await page.getByText("Showing the first 64.00 KiB").waitFor();
  assert.ok((await page.content()).length < 80_000);
  const { page: first } = await newPage(browser, { storageState: session });
  const responses = [];
  first.on("response", (response) => responses.push(response));
  await first.goto("./");
  await eventually(() => assert.ok(responses.length >= 4));
  const bytes = Buffer.concat(await Promise.all(responses.map((response) => response.body()))).length;
  assert.ok(bytes < 60_000, `${bytes} bytes`);
  await first.context().close();
});

promise("following shows new records, and a page says when it is stale", async () => {
  await shows("records?stream=refunds", /with nothing left to read/);
  await link("Follow").click();
  await page.getByText("Following.").waitFor();
  await eventually(async () => {
    await thalweg("put refunds fresh --key follower");
    await link("follower").waitFor({ timeout: 10_000 });
  });
  await page.context().setOffline(true);
  await page.getByText(/Not refreshed since/).waitFor();
  await page.context().setOffline(false);
  await page.getByText(/Not refreshed since/).waitFor({ state: "hidden" });
  faults.splice(0, Infinity, ...faults.filter((fault) => !fault.includes("ERR_INTERNET_DISCONNECTED")));
});

test("records, shards and lag are there without the script", async () => {
  const { page: plain } = await newPage(browser, { javaScriptEnabled: false, storageState: session });
  await shows("stream?stream=orders", /Shard 4 is hot.*billing.*late/, plain);
  await link("Records", plain).click();
  await plain.getByLabel("Text or condition").fill("GRAMOPHONE");
  await button("Show", plain).click();
  await plain.getByText("1 record found").waitFor();
  assert.match(await text("tbody th", plain), / UTC$/);
  await plain.context().close();
});

test("it works behind the prefix of a proxy", async () => {
  const proxy = await listen((asked, answer) => {
    const forward = request(`http://${NODE}${asked.url.replace("/tools/log", "")}`, { method: asked.method, headers: asked.headers });
    forward.on("response", (got) => got.pipe(answer.writeHead(got.statusCode, got.headers))).on("error", () => answer.destroy());
    asked.pipe(forward);
  });
  const folder = `${proxy}/tools/log/console/`;
  const behind = await newPage(browser, {}, folder);
  await logIn(behind.page, folder);
  await link("orders", behind.page).click();
  await link("Shard 1", behind.page).click();
  await behind.page.getByText("shardId-000000000001").waitFor();
  assert.deepEqual((await behind.page.context().cookies()).map(({ path }) => path), ["/tools/log/console"]);
  assert.deepEqual(behind.faults, []);
  await behind.page.context().close();
});

test("a session needs the secret, and ends with its key", async () => {
  const [key] = await thalweg("admin access-key create --allow read --streams orders");
  const { page: viewer } = await newPage(browser);
  const submit = async (secret) => {
    await viewer.getByLabel("Access key id").fill(key.id);
    await viewer.getByLabel("Secret").fill(secret);
    await button("Log in", viewer).click();
  };
  await viewer.goto("stream?stream=orders");
  await submit("guessed");
  await viewer.getByText("The access key id or the secret is wrong").waitFor();
  await submit(`${key.secret} `);
  await viewer.getByText(/Shard 4 is hot/).waitFor();
  assert.equal(await viewer.getByRole("link", { name: /Scale|Put a record/ }).count(), 0);
  assert.equal((await viewer.goto("records?stream=refunds")).status(), 403);
  await viewer.goto("stream?stream=orders");
  await thalweg(`admin access-key rm ${key.id}`);
  await viewer.getByText("Your session has ended").waitFor();

  const used = await logIn(viewer);
  await button("Log out", viewer).click();
  await button("Log in", viewer).waitFor();
  await viewer.goto("about:blank");
  await viewer.goto(used, { waitUntil: "commit" });
  await viewer.getByText("A login link works only once").waitFor();
  await viewer.context().close();
});

test("other pages can neither post to it nor read it under their own name", async () => {
  const form = `<form method=post action="${CONSOLE}change"><input name=action value=drain><input name=node value=1>
    <input name=confirm value=yes><button>Win</button></form>`;
  const other = await listen((_, answer) => answer.setHeader("content-type", "text/html").end(form));
  const { page: visitor } = await newPage(browser, { storageState: session });
  await visitor.goto(other);
  await button("Win", visitor).click();
  await visitor.getByText("accepts forms only from its own pages").waitFor();
  assert.equal((await visitor.goto(CONSOLE.replace("127.0.0.1", "rebound.example"))).status(), 421);
  await visitor.context().close();
});

promise("each change shows its command, asks, and is made", async () => {
  const change = async (verb, inputs, command, done) => {
    await link(`${verb}…`).click();
    for (const [label, value] of Object.entries(inputs)) await page.getByLabel(label).fill(value);
    if (Object.keys(inputs).length > 0) await button("Preview").click();
    assert.match(await text("#plan .command code"), command);
    await button(verb).click();
    assert.match(await text("#outcome, #error"), done);
  };
  await page.goto("./");
  const parcels = { Name: "parcels", Shards: "2", Retention: "7d" };
  await change("Create a stream", parcels, /^thalweg stream create parcels --shards 2 --retention 168h /, /was created/);
  await shows("stream?stream=parcels", /Open shards2Stateactive.*Retention7\sdays/);
  await shows("change?action=create&name=parcels", /already exists/);
  await shows("change?action=create&name=other&retention=1h", /between 24h and 365d/);
  await shows("change?action=create&name=other&retention=unlimited", /only a topic/i);
  await page.goto("./");
  const topic = { Name: "clicks", Partitions: "6", Retention: "unlimited" };
  await change("Create a stream", topic, /^thalweg stream create clicks --partitions 6 --retention unlimited /, /was created/);
  await shows("stream?stream=clicks", /Partitions6State.*Retentionunlimited/);
  await shows(PAGES.delete, /billing will be deleted too.*revenue will fail.*You will lose/);
  await page.goto("stream?stream=parcels");
  await change("Delete", {}, /^thalweg stream delete parcels /, /was deleted/);
  await shows("stream?stream=parcels", /Not found/);
  for (const job of ["delivery", "trigger", "queue", "schedule"]) {
    await page.goto(PAGES[job]);
    await change("Pause", {}, / pause /, /is paused/);
    await shows(PAGES[job], /paused: /);
    await change("Resume", {}, / resume /, /was resumed/);
    await link("Pause…").waitFor();
  }
  await page.goto("queue?name=bank");
  await change("Restore", {}, /^thalweg queue restore bank /, /were restored/);
  await page.goto("letters?stream=unsent");
  await change("Put back", {}, /^thalweg dead-letters put-back unsent /, /were put back/);
  await page.goto("delivery?name=archive");
  await change("Retry errors", {}, /^thalweg deliver retry archive /, /were delivered/);
  await page.goto("group?stream=orders&name=billing");
  await change("Move position", { "Resume at": "latest" }, /^thalweg group seek billing --to latest --stream orders /, /was moved/);
  await page.goto("stream?stream=texts");
  await change("Put a record", { "Partition key": "typed", Data: "\ntwo\nlines" }, /^thalweg put texts /, /was written/);
  assert.equal(await text(".data"), "\ntwo\nlines");
  await page.goto("shard?stream=texts&shard=0");
  await change("Split", {}, /^thalweg stream split texts 0 /, /was split/);
  await shows("stream?stream=texts", /Open shards2Stateactive/);
  await change("Scale", { "Open shards": "4" }, /^thalweg stream scale texts --shards 4 /, /being scaled/);
  await shows("shards?stream=texts", /Shard 6/);
  await page.goto("cluster");
  await change("Drain", {}, /^thalweg admin drain 1 /, /is draining/);
  await change("Cancel drain", {}, /^thalweg admin drain 1 --cancel /, /in service again/);
  await shows("events?name=operator", /Split shardId-000000000000.*texts.*operator/);
});
