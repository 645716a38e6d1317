import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createHttp } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo, Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { selfSignedCertificate } from "../../../control/api/self-signed.ts";
import { proxyEnvFor } from "./proxy-io.ts";
import { s3Place } from "./s3-address.ts";
import { S3Client } from "./s3-client-io.ts";
import { faultOfReply } from "./s3-faults.ts";
import { startProxy } from "./testing/proxy-rig.ts";

async function portOf(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

/** Starts a server with a self-signed certificate, which answers with the address asked for. */
async function startStore(t: TestContext, name: string) {
  const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const about = { names: [name], serial: Buffer.alloc(16, 1) };
  const cert = selfSignedCertificate({ keys, ...about, fromMs: 0, untilMs: Date.now() + 1e7 });
  const key = keys.privateKey.export({ type: "pkcs8", format: "pem" });
  const store = createServer({ cert, key }, ({ headers, url }, reply) =>
    reply.end(headers.host! + url),
  );
  t.after(() => store.close().closeAllConnections());
  return { cert, port: await portOf(store) };
}

test("a store whose CA the system trusts is reached without --ca-file", async (t) => {
  const { cert, port } = await startStore(t, "127.0.0.1");
  const folder = mkdtempSync(join(tmpdir(), "endisk-ca-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const env = { SSL_CERT_FILE: join(folder, "ca.pem") };
  writeFileSync(env.SSL_CERT_FILE, cert);
  const place = s3Place({ address: "s3://b", endpoint: `https://127.0.0.1:${port}`, region: "" });
  // A process reads the system's CAs only once.
  const program = `import { S3Client } from "${import.meta.resolve("./s3-client-io.ts")}";
    const key = { accessKeyId: "a", secretAccessKey: "b" };
    const client = new S3Client(${JSON.stringify(place)}, key, { attemptsMax: 1 });
    console.log((await client.call({ method: "GET", key: "clock" })).status);
    client.close();`;
  const { stdout } = await promisify(execFile)(process.execPath, ["-e", program], { env });
  assert.equal(stdout, "200\n");
});

test("a store with a private CA is reached through HTTPS_PROXY, with the bucket in its name", async (t) => {
  const { cert, port } = await startStore(t, "backup.store.invalid");
  const proxy = await startProxy(t, port);
  const env = { HTTPS_PROXY: proxy.url };
  t.mock.property(process, "env", env);

  const place = s3Place({
    address: "s3://backup/end",
    endpoint: "https://{bucket}.store.invalid/s3",
    region: "",
  });
  const get = async (ca: string) => {
    const client = new S3Client(
      place,
      { accessKeyId: "a", secretAccessKey: "b" },
      { ca, attemptsMax: 1 },
    );
    return client.call({ method: "GET", key: "clock" }).finally(() => client.close());
  };
  await assert.rejects(get(""), /give the CA as --ca-file/);
  assert.equal(String((await get(cert)).body), "backup.store.invalid/s3/end/clock");

  env.HTTPS_PROXY = proxy.url.replace("http://", "");
  assert.equal((await get(cert)).status, 200);

  env.HTTPS_PROXY = proxy.url.replace("proxy-password", "mistyped");
  await assert.rejects(
    get(cert),
    ({ message }) => /407/.test(message) && !/mistyped/.test(message),
  );
});

test("NO_PROXY takes CIDR ranges and domains, as curl does", async (t) => {
  const { cert, port } = await startStore(t, "127.0.0.1");
  const proxy = await startProxy(t, port);
  const env = { https_proxy: proxy.url.replace("proxy-password", "mistyped"), NO_PROXY: "" };
  t.mock.property(process, "env", env);
  const place = s3Place({ address: "s3://b", endpoint: `https://127.0.0.1:${port}`, region: "" });
  const get = (exceptions: string) => {
    env.NO_PROXY = exceptions;
    const key = { accessKeyId: "a", secretAccessKey: "b" };
    const client = new S3Client(place, key, { ca: cert, attemptsMax: 1 });
    return client.call({ method: "GET", key: "clock" }).finally(() => client.close());
  };
  await assert.rejects(get("10.0.0.0/8,127.0.0.0/99,::/0"), /407/);
  for (const exceptions of ["a.invalid 127.0.0.0/8", `127.0.0.1:${port}`, "*"])
    await get(exceptions);

  env.NO_PROXY = "Store.invalid, fd00::/8,";
  const direct = ["store.invalid", "a.store.invalid", "[fd00::1]"];
  const proxied = ["restore.invalid", "restore.invalid.", "[fe00::1]"];
  assert.deepEqual(
    [...direct, ...proxied].filter((host) => proxyEnvFor(`https://${host}`).https_proxy),
    proxied,
  );
});

test("a session token that no header can carry is refused, and not shown", () => {
  const place = s3Place({ address: "s3://b", endpoint: "http://127.0.0.1:1", region: "" });
  for (const odd of ["\0", "\r", "…"]) {
    const key = { accessKeyId: "a", secretAccessKey: `b\nhidden${odd}token` };
    assert.throws(() => new S3Client(place, key), { fault: "denied", message: /^(?!.*hidden)/ });
  }
});

test("a reply that switches protocols fails the call", { timeout: 30_000 }, async (t) => {
  const store = createHttp(({ socket }) => {
    socket.write("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n");
  });
  t.after(() => store.close().closeAllConnections());
  const endpoint = `http://127.0.0.1:${await portOf(store)}`;
  const place = s3Place({ address: "s3://backup", endpoint, region: "" });
  const client = new S3Client(
    place,
    { accessKeyId: "a", secretAccessKey: "b" },
    { attemptsMax: 1 },
  );
  await assert.rejects(client.call({ method: "GET", key: "clock" }), /without an answer/);
});

test("a refusal that is not in S3's form keeps its text", () => {
  const body = Buffer.from("<html><h1>Blocked by\npolicy 7</h1></html>");
  const target = { origin: "https://store", region: "", bucket: "backup" };
  const { message } = faultOfReply(target, { status: 403, headers: {}, body });
  assert.match(message, /\(403 Blocked by policy 7\)$/);
});
