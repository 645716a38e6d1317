import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { unprovenMax } from "../../../brick/backup/server/backup-server-io.ts";
import { openStore } from "../../../brick/backup/store/open-store-io.ts";
import { PinnedAgent } from "../../../brick/backup/store/pinned-agent-io.ts";
import { S3Client } from "../../../brick/backup/store/s3-client-io.ts";
import { S3Store } from "../../../brick/backup/store/s3-store.ts";
import { startProxy } from "../../../brick/backup/store/testing/proxy-rig.ts";
import { GiB } from "../../../brick/sizes.ts";
import { freePort } from "../../../test/harness/free-port-io.ts";
import { handOverAccessToken } from "./server-identity-io.ts";
import { type OpenedServer, openBackupServer } from "./server-process-io.ts";

/** Backup servers as clients use them: over TLS, with an access token. */

async function openAt(folder: string, port: number, name = "lab2"): Promise<OpenedServer> {
  const listen = { host: "127.0.0.1", port };
  const log = (line: string) => assert.fail(line);
  return openBackupServer({
    name,
    folder,
    sizeBytes: GiB,
    listen,
    address: `127.0.0.1:${port}`,
    log,
  });
}

function makeFolder(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), "endisk-server-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

function storeIn(accessTokens: readonly string[]) {
  return openStore({
    address: "servers:offsite",
    endpoint: "",
    region: "",
    accessKeyId: "",
    secretAccessKey: accessTokens.join("\n"),
    ca: "",
    identity: "any text",
    isEncrypted: true,
  });
}

test("a repository on two backup servers is readable from one after its restart", async (t) => {
  const folders = [makeFolder(t), makeFolder(t)];
  const ports = [await freePort(), await freePort()];
  const servers = await Promise.all(folders.map((folder, index) => openAt(folder, ports[index]!)));
  const accessTokens = servers.map(({ accessToken }) => accessToken);
  const object = Buffer.alloc(100_000, "some data");
  try {
    await storeIn(accessTokens).put("blocks/1", [object]);
    for (const folder of folders) assert.ok(existsSync(join(folder, "objects/blocks/1")));
  } finally {
    await Promise.all(servers.map((server) => server.close()));
  }
  // The same access token is good after a restart.
  const again = await openAt(folders[1]!, ports[1]!);
  try {
    assert.equal(again.accessToken, accessTokens[1]);
    assert.ok(again.usedBytes > 100_000);
    assert.ok((await storeIn(accessTokens).get("blocks/1"))?.bytes.equals(object));
  } finally {
    await again.close();
  }
});

test("a client sends nothing to a backup server whose certificate is not the expected one", async (t) => {
  const server = await openAt(makeFolder(t), await freePort());
  try {
    const other = server.accessToken.replace(/#.*/, `#${"0".repeat(64)}`);
    await assert.rejects(() => storeIn([other]).put("a", []), /does not match its access token/);
    await storeIn([server.accessToken]).put("a", []);
  } finally {
    await server.close();
  }
});

test("a backup server is reached through HTTPS_PROXY, and its certificate is still checked", async (t) => {
  const port = await freePort();
  const server = await openAt(makeFolder(t), port);
  t.after(() => server.close());
  const proxy = await startProxy(t, port);
  t.mock.property(process, "env", { HTTPS_PROXY: proxy.url });
  const accessToken = server.accessToken.replace("127.0.0.1", "server.invalid");
  await storeIn([accessToken]).put("a", []);
  const other = accessToken.replace(/#.*/, `#${"0".repeat(64)}`);
  await assert.rejects(() => storeIn([other]).put("a", []), /does not match its access token/);
});

test("strangers that hold connections open do not keep a backup server's client out", async (t) => {
  const port = await freePort();
  const server = await openAt(makeFolder(t), port);
  const strangers: Socket[] = [];
  t.after(() => {
    for (const socket of strangers) socket.destroy();
    return server.close();
  });
  while (strangers.length < 5 * unprovenMax) {
    const socket = connect({ port, host: "127.0.0.1", localAddress: "127.0.0.2" });
    strangers.push(socket.on("error", () => {}));
    await once(socket, "connect");
  }
  await storeIn([server.accessToken]).put("a", []);
});

test("connecting to a server that never completes the handshake times out", async (t) => {
  const server = createServer();
  t.after(() => server.close());
  const port = await freePort();
  server.listen(port, "127.0.0.1");
  await once(server, "listening");
  const agent = new PinnedAgent(`https://127.0.0.1:${port}`, "0".repeat(64), 200);
  const place = {
    origin: `https://127.0.0.1:${port}`,
    bucketPath: "/lab2",
    region: "",
    bucket: "lab2",
    prefix: "",
  };
  const credentials = { accessKeyId: "a", secretAccessKey: "b" };
  const store = new S3Store(new S3Client(place, credentials, { agent, attemptsMax: 1 }));
  await assert.rejects(() => store.get("a"), /no connection within 200 ms/);
});

test("the access token is shown only on a terminal, and otherwise goes to a file", (t) => {
  const folder = makeFolder(t);
  assert.match(
    handOverAccessToken(folder, "endisk-backup://secret", true),
    /endisk-backup:\/\/secret$/,
  );
  assert.deepEqual(readdirSync(folder), []);
  const path = join(folder, "access-token.txt");
  for (const accessToken of ["endisk-backup://secret", "endisk-backup://secret?size=2"]) {
    assert.equal(handOverAccessToken(folder, accessToken, false), `The access token is in ${path}`);
    assert.equal(readFileSync(path, "utf8"), `${accessToken}\n`);
    assert.equal(statSync(path).mode & 0o777, 0o600);
  }
});

test("a backup server's folder cannot be opened under another name", async (t) => {
  const folder = makeFolder(t);
  const port = await freePort();
  const server = await openAt(folder, port);
  await server.close();
  await assert.rejects(() => openAt(folder, port, "lab3"), /is the backup server lab2/);
});
