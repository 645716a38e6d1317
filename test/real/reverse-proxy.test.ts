import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { sessionKeyHeader } from "../../control/api/http/caller.ts";
import { selfSignedCertificate } from "../../control/api/self-signed.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { freePort } from "../harness/free-port-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { hangMsMax } from "../harness/wait-io.ts";

/** Runs the guide's example for nginx. Only its ports and the paths of its files are changed. */

const guide = readFileSync(new URL("../../docs/guides/dashboard.md", import.meta.url), "utf8");
const port = await freePort();
const host = "storage.example.org";
const origin = `https://${host}:${port}`;
const upArgs = /^endisk up (.*)$/m.exec(guide)![1]!.replace(`https://${host}`, origin).split(" ");
const cluster = new RealCluster({ bricks: 1, capacity: "1GiB", upArgs });
const password = "correct horse";
let nginx: ChildProcess | undefined;
let session: Record<string, string> = {};

const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
const times = { fromMs: Date.now() - 60_000, untilMs: Date.now() + 3_600_000 };
const ca = selfSignedCertificate({ keys, names: [host], serial: Buffer.from([1]), ...times });

before(async () => {
  await cluster.start();
  const { folder } = cluster;
  writeFileSync(join(folder, `${host}.pem`), ca);
  writeFileSync(
    join(folder, `${host}.key`),
    keys.privateKey.export({ type: "pkcs8", format: "pem" }),
  );
  const site = /```nginx\n(.*?)```/s
    .exec(guide)![1]!
    .replace("listen 443", `listen 127.0.0.1:${port}`)
    .replaceAll("/etc/ssl/private", folder)
    .replace("127.0.0.1:3280", cluster.api(1));
  const kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  const temporary = kinds.map((kind) => `${kind}_temp_path ${folder}/${kind};`).join("\n");
  const main = `daemon off; master_process off; pid ${folder}/nginx.pid; events {}`;
  writeFileSync(
    join(folder, "nginx.conf"),
    `${main}\nhttp { access_log off;\n${temporary}\n${site}}`,
  );
  const args = ["-e", "stderr", "-c", join(folder, "nginx.conf")];
  nginx = spawn("/usr/sbin/nginx", args, { stdio: ["ignore", "ignore", "inherit"] });
  const isUp = () =>
    ask("/end/health")
      .then(text)
      .then(Boolean, () => false);
  await cluster.waitFor("nginx answers", isUp);
});
after(async () => {
  if (nginx !== undefined) await endProcess(nginx, "SIGTERM");
  await cluster.dispose();
});

/** Asks nginx as a browser at `from` does. With `input`, the request is a POST. */
async function ask(
  path: string,
  { input, headers, from = "127.0.0.7" }: { input?: object; headers?: object; from?: string } = {},
): Promise<IncomingMessage> {
  const sent = { host: `${host}:${port}`, origin, "content-type": "application/json" };
  const asked = request({
    ...{ host: "127.0.0.1", port, localAddress: from, servername: host, ca, agent: false },
    method: input === undefined ? "GET" : "POST",
    path,
    headers: { ...sent, ...session, ...headers },
    signal: AbortSignal.timeout(hangMsMax),
  });
  return (await once(asked.end(input && JSON.stringify(input)), "response"))[0];
}

const statusOf = async (...args: Parameters<typeof ask>) =>
  (await ask(...args)).resume().statusCode;

test("a stranger changes nothing through the proxy while the cluster has no users", async () => {
  const input = { name: "stranger", sizeBytes: 2 ** 20 };
  assert.equal(await statusOf("/end/v1/volumes", { input }), 401);
});

test("the page and all its files load under the proxy's path", async () => {
  assert.equal(await statusOf("/end"), 301);
  const place = "/end/volumes/disk0/attach";
  const links = [...(await text(await ask(place))).matchAll(/(?:src|href)="([^"]+)"/g)];
  assert.ok(links.length > 10);
  for (const [, link] of links) {
    const reply = (await ask(new URL(link!, `${origin}${place}`).pathname)).resume();
    assert.equal(reply.statusCode, 200, link);
    assert.doesNotMatch(reply.headers["content-type"]!, /html/, link);
  }
});

test("the link of `endisk up` leads to the public address, and begins a session", async () => {
  const [address, code] = cluster.dashboardLink.split("#");
  assert.equal(address, `${origin}/end/login?as=owner`);
  const input = { code, name: "owner", password };
  const { headers } = (await ask("/end/v1/session/first", { input })).resume();
  const cookie = headers["set-cookie"]![0]!;
  assert.match(cookie, /^__Host-.*; Secure$/);
  session = {
    cookie: cookie.split(";")[0]!,
    [sessionKeyHeader]: String(headers[sessionKeyHeader]),
  };
  assert.equal(await statusOf("/end/v1/overview"), 200);
  assert.equal(await statusOf("/end/v1/overview", { headers: { origin: "https://x.y" } }), 403);
});

test("events name the browser's address, whatever the browser claims", async () => {
  const input = { name: "disk1", sizeBytes: 2 ** 20 };
  const headers = { "x-forwarded-for": "192.0.2.1" };
  assert.equal(await statusOf("/end/v1/volumes", { input, headers }), 200);
  const { items } = await cluster.callApi("GET /v1/events");
  const event = items.find(({ subject }) => subject === "volume disk1");
  assert.equal(event?.by, "owner from 127.0.0.7");
});

test("the live stream comes through at once", async () => {
  const reply = await ask("/end/v1/live");
  let received = "";
  for await (const part of reply) {
    received += part;
    if (received.endsWith("\n\n")) break;
  }
  assert.match(received, /^data: .*"disk0"/);
});

test("wrong passwords slow down their own address, not everybody behind the proxy", async () => {
  const guess = { input: { name: "owner", password: "wrong" }, from: "127.0.0.8" };
  const statuses = await Promise.all(
    Array.from({ length: 8 }, () => statusOf("/end/v1/session", guess)),
  );
  assert.ok(statuses.includes(429));
  await statusOf("/end/v1/session", guess);
  assert.equal(await statusOf("/end/v1/session", { input: { name: "owner", password } }), 200);
});

test("a later start prints a link that works, until people have users of their own", async () => {
  const signIn = (name: string, link: string) =>
    statusOf("/end/v1/session/first", { input: { code: link.split("#")[1], name, password } });
  for (let start = 0; start < 2; start += 1) {
    await cluster.stop();
    await cluster.start();
    assert.equal(await signIn("owner", cluster.dashboardLink), 200);
  }
  assert.equal(await signIn("ada", (await cluster.callApi("POST /v1/login-links")).links[0]!), 200);
  await cluster.stop();
  await cluster.start();
  assert.equal(cluster.dashboardLink, `${origin}/end/`);
});
