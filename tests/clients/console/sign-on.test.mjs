// Single sign-on in a real browser, with oidc-provider as the issuer. The test starts nodes of its own.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { after, before, test } from "node:test";

import axe from "axe-core";
import Provider from "oidc-provider";

import { launch, newPage } from "./browser.mjs";
import { eventually, thalweg } from "./shop.mjs";

const SECRET = "a secret: with+signs/that%need=encoding";
const GROUPS = { ada: ["shop"], grace: ["shop", "ops"], guest: ["visitors"] };
const folder = mkdtempSync(`${tmpdir()}/thalweg-sign-on-`);
const nodes = [];
let browser, server, issuer, confidential, open;

async function listen() {
  const listening = createServer();
  await once(listening.listen(0, "127.0.0.1"), "listening");
  return listening;
}

async function freeAddress() {
  const probe = await listen();
  const { port } = probe.address();
  await once(probe.close(), "close");
  return `127.0.0.1:${port}`;
}

/** The login page is our own, because that of oidc-provider loads a font from the internet. */
function serveIssuer(clients) {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const provider = new Provider(issuer, {
    clients,
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    cookies: { keys: [SECRET] },
    pkce: { required: () => true },
    claims: { profile: ["groups"] },
    conformIdTokenClaims: false,
    features: { devInteractions: { enabled: false } },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: GROUPS[sub] }) }),
    renderError: (context, error) => (context.body = error),
  });
  const serve = provider.callback();
  server.on("request", async (request, response) => {
    if (!request.url.startsWith("/interaction/")) return serve(request, response);
    const accountId = new URL(request.url, issuer).searchParams.get("user");
    if (!accountId) return response.writeHead(200, { "content-type": "text/html" }).end("<form><input name=user></form>");
    if (!GROUPS[accountId]) return provider.interactionFinished(request, response, { error: "access_denied", error_description: "unknown user" });
    const { params } = await provider.interactionDetails(request, response);
    const grant = new provider.Grant({ accountId, clientId: params.client_id });
    grant.addOIDCScope(params.scope);
    await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
  });
}

async function startNode(client, address, settings) {
  const data = `${folder}/${client}`;
  const words = `server --node-id 1 --data-dir ${data} --auth required --public-address ${address} --peer-address 127.0.0.1:0
    --admin-address 127.0.0.1:0 --console-sso-issuer ${issuer} --console-sso-client-id ${client} ${settings}`;
  const child = spawn(process.env.THALWEG_BIN, words.split(/\s+/), { env: {}, stdio: ["ignore", "ignore", "pipe"] });
  const run = (command) => thalweg(`${command} --endpoint ${address} --credentials ${data}/operator-credentials --timeout 2m`);
  const node = { child, ended: once(child, "exit"), run, log: "", console: `http://${address}/console/` };
  nodes.push(node);
  child.stderr.on("data", (text) => (node.log += text));
  const trust = `--issuer ${issuer} --audience ${client}`;
  await eventually(() => run(`role create shop ${trust} --claim groups=shop --streams shop-* --allow read,Describe*,List*`));
  await run(`role create ops ${trust} --claim groups=ops`);
  for (const stream of ["shop-orders", "payroll"]) await run(`stream create ${stream} --shards 1`);
  return node;
}

before(async () => {
  [browser, server] = await Promise.all([launch(), listen()]);
  issuer = `http://127.0.0.1:${server.address().port}`;
  writeFileSync(`${folder}/secret`, `\ufeff${SECRET}\r\n`);
  const addresses = await Promise.all([freeAddress(), freeAddress()]);
  const [first, second] = addresses.map((address) => [`http://${address}/console/sso-callback`]);
  serveIssuer([
    { client_id: "confidential", client_secret: SECRET, redirect_uris: first },
    { client_id: "public", token_endpoint_auth_method: "none", id_token_signed_response_alg: "PS256", redirect_uris: second },
  ]);
  [confidential, open] = await Promise.all([
    startNode("confidential", addresses[0], `--console-sso-client-secret-file ${folder}/secret`),
    startNode("public", addresses[1], `--session-duration 20s --console-sso-origin http://${addresses[1]}/`),
  ]);
});

after(async () => {
  for (const { child } of nodes) child.kill("SIGKILL");
  server?.close().closeAllConnections();
  await Promise.all([browser?.close(), ...nodes.map((node) => node.ended)]);
  rmSync(folder, { recursive: true });
});

/** Opens a page in a new browser profile, and follows the login as far as the issuer. */
async function begin(node, address = "./") {
  const { page, faults } = await newPage(browser, {}, node.console);
  await page.goto(address);
  await page.getByRole("link", { name: "Log in with single sign-on" }).click();
  await page.locator("[name=user]").waitFor();
  return { page, faults };
}

async function logIn(node, user, address) {
  const { page, faults } = await begin(node, address);
  await page.locator("[name=user]").fill(user);
  const [callback] = await Promise.all([page.waitForRequest(/sso-callback\?/), page.keyboard.press("Enter")]);
  await page.waitForURL((url) => url.href.startsWith(node.console));
  assert.deepEqual(faults.filter((fault) => !fault.startsWith(`request: ${issuer}/`)), []);
  return { page, callback: callback.url() };
}

async function assertAccessible(page) {
  await page.evaluate(axe.source);
  assert.deepEqual((await page.evaluate("axe.run()")).violations, []);
}

async function assertLoggedOut(page) {
  await page.goto("./");
  assert.match(page.url(), /\/login\?/);
}

test("a user arrives at the page that they asked for, with the rights of their role", async () => {
  const { page } = await logIn(confidential, "ada", "stream?stream=shop-orders");
  assert.equal(page.url(), `${confidential.console}stream?stream=shop-orders`);
  assert.equal(await page.textContent(".session span"), "shop");
  assert.equal((await page.goto("stream?stream=payroll")).status(), 403);
  await eventually(() => assert.match(confidential.log, /ConsoleLogin.*subject ada/));
  assert.doesNotMatch(confidential.log, /eyJ/);
  await page.getByRole("button", { name: "Log out" }).click();
  await page.waitForURL(/login/);
  await assertLoggedOut(page);
  await assertAccessible(page);
});

test("a user with several roles chooses one, and is logged out when it is deleted", async () => {
  const { page } = await logIn(confidential, "grace");
  assert.deepEqual(await page.locator("#roles a").allTextContents(), ["ops", "shop"]);
  await assertAccessible(page);
  await page.getByRole("link", { name: "ops" }).click();
  await page.getByRole("link", { name: "payroll" }).waitFor();
  await confidential.run("role delete ops --yes");
  await eventually(() => assertLoggedOut(page));
});

test("a user whom no role trusts, or whom the issuer refuses, is told why", async () => {
  for (const [user, why] of [["guest", /groups.* is .*visitors/], ["stranger", /unknown user/]]) {
    const { page } = await logIn(confidential, user);
    assert.match(await page.getByRole("alert").textContent(), why);
    await assertLoggedOut(page);
  }
});

test("the address with the code works only in the browser that began the login", async () => {
  const { callback } = await logIn(confidential, "ada");
  for (const { page } of [await newPage(browser, {}, confidential.console), await begin(confidential)]) {
    await page.goto(callback);
    assert.match(await page.getByRole("alert").textContent(), /not started in this browser/);
    await assertLoggedOut(page);
  }
});

test("a wrong client secret is reported, and the file is read again", async () => {
  writeFileSync(`${folder}/secret`, "outdated");
  const { page } = await logIn(confidential, "ada");
  assert.match(await page.getByRole("alert").textContent(), /invalid_client/);
  writeFileSync(`${folder}/secret`, SECRET);
  await page.getByRole("link", { name: "Log in with single sign-on" }).click();
  await page.getByRole("link", { name: "shop-orders" }).waitFor();
});

test("a public client needs no secret, and the login ends with the role's session", async () => {
  const { page } = await logIn(open, "ada");
  assert.equal(await page.textContent(".session span"), "shop");
  await eventually(() => assertLoggedOut(page));
});
