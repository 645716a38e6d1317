import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { AwsV4Signer } from "aws4fetch";
import { KiB, MiB } from "../../sizes.ts";
import { FolderStore } from "../store/folder-store-io.ts";
import { s3Place } from "../store/s3-address.ts";
import { S3Client } from "../store/s3-client-io.ts";
import { S3Store } from "../store/s3-store.ts";
import { startServer } from "../store/testing/server-rig.ts";
import { rejectsWith } from "../store/testing/store-suite.ts";
import { BackupServer } from "./backup-server.ts";

/** A client that has the access token tries to take more than its quota or its folder. */

async function begin(t: TestContext, sizeBytes: number) {
  const rig = await startServer(sizeBytes);
  t.after(() => rig.close());
  const place = s3Place({ address: "s3://lab2", endpoint: rig.origin, region: "" });
  return { rig, store: new S3Store(new S3Client(place, rig.credentials, { attemptsMax: 1 })) };
}

test("concurrent deletions and replacements of one object free its space only once", async (t) => {
  const { store } = await begin(t, 100 * KiB);
  for (const shrink of [() => store.remove(["a"]), () => store.put("a", [])]) {
    await store.put("a", [Buffer.alloc(80 * KiB)]);
    await Promise.all(Array.from({ length: 8 }, shrink));
    await rejectsWith("full", () => store.put("b", [Buffer.alloc(101 * KiB)]));
  }
});

test("empty objects, their locks and their folders count towards the quota", async (t) => {
  const { rig, store } = await begin(t, 64 * KiB);
  for (let at = 0; at < 20; at += 1) {
    // The folders of the first name can be created, but not its file.
    for (const name of [`x${at}/b/${"c".repeat(250)}`, `${at}/b/c`]) {
      const stored = store.put(name, []).then(() => store.lock(name, Date.now() + 60_000));
      await stored.catch(() => {});
    }
  }
  const paths = readdirSync(join(rig.folder, "objects"), { recursive: true });
  assert.ok(paths.length > 0 && paths.length <= 16, `${paths.length} files and folders`);
});

test("replies that the client does not read take a bounded amount of memory", async (t) => {
  const { rig, store } = await begin(t, 64 * MiB);
  await store.put("a", [Buffer.alloc(32 * MiB)]);
  const url = `${rig.origin}/lab2/a`;
  const { headers } = await new AwsV4Signer({
    ...rig.credentials,
    url,
    service: "s3",
    region: "a",
  }).sign();
  const { host, port } = new URL(url);
  const lines = [...headers, ["host", host]].map(([name, value]) => `${name}: ${value}\r\n`);
  const sockets = Array.from({ length: 12 }, () => connect(Number(port), "127.0.0.1"));
  const statuses = await Promise.all(
    sockets.map(async (socket) => {
      socket.write(`GET /lab2/a HTTP/1.1\r\n${lines.join("")}\r\n`.repeat(2));
      await once(socket, "readable");
      return String(socket.read(12)).slice(-3);
    }),
  );
  assert.deepEqual(statuses.sort(), [...Array(8).fill("200"), ...Array(4).fill("503")]);
  for (const socket of sockets) socket.destroy();
  // The memory is free again once the server has seen the connections close.
  for (let attempt = 1; !(await store.get("a", { lastBytes: 1 }).catch(() => null)); attempt += 1) {
    assert.ok(attempt < 200, "the server stays busy");
  }
});

test("no name of an object reaches the server's own files", async (t) => {
  const { rig, store } = await begin(t, 64 * KiB);
  await store.put("a/b", [Buffer.from("kept")]);
  // END's client refuses such names itself, so the requests go straight to a server.
  const files = new FolderStore(rig.folder, { markerNames: ["server.json"], nowMs: Date.now });
  const server = await BackupServer.open("lab2", files, 64 * KiB);
  const ask = (method: string, name: string, query = "", body = "") => {
    const parts = { query: new URLSearchParams(query), headers: {}, body: Buffer.from(body) };
    return server.answer({ method, path: `/lab2/${name}`, ...parts });
  };
  assert.equal(String((await ask("GET", "a/b")).body), "kept");
  for (const name of ["../server.json", "a/../../server.json", "/../server.json"]) {
    for (const method of ["GET", "HEAD", "PUT", "DELETE"]) {
      assert.equal((await ask(method, name)).status, 400, `${method} ${name}`);
    }
    await ask("POST", "", "delete", `<Delete><Object><Key>${name}</Key></Object></Delete>`);
  }
  assert.match(String((await ask("GET", "", "list-type=2")).body), /<Key>a\/b<\/Key>/);
  assert.doesNotMatch(String((await ask("GET", "", "list-type=2&prefix=../")).body), /<Key>/);
  assert.equal(readFileSync(join(rig.folder, "server.json"), "utf8"), "{}");
});
