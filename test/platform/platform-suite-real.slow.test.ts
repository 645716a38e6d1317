import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readdir, rename, rm, writeFile } from "node:fs/promises";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { describe, test } from "node:test";
import {
  memoryBytesDefault,
  memoryPartsDefault,
  memoryRuntime,
} from "../../brick/memory/memory-budget.ts";
import { crashExitCode, openRealDisk } from "../../brick/platform/linux/platform-io.ts";
import { type Disk, DiskError, type Message } from "../../brick/platform/platform.ts";
import { Prng } from "../../brick/platform/prng.ts";
import { parseAddress } from "../../brick/rpc/address.ts";
import { encodeRefusal, handshakeRecordBytes } from "../../brick/rpc/handshake.ts";
import { openNetwork, type RealNetwork, strangersMax } from "../../brick/rpc/network-io.ts";
import { MiB } from "../../brick/sizes.ts";
import { waitFor } from "../harness/wait-io.ts";
import { examineDisk, examineNetwork, messageOf } from "./platform-suite.ts";

for (const [name, memory] of [
  ["real", memoryPartsDefault],
  ["real, without a thread for the index", { ...memoryPartsDefault, kvThreads: 0 }],
] as const) {
  examineDisk(name, async () => {
    const folder = await mkdtemp(path.join(tmpdir(), "endisk-platform-"));
    return {
      disk: await openRealDisk(path.join(folder, "data"), { memory }),
      complete: (promise) => promise,
      close: () => rm(folder, { recursive: true }),
    };
  });
}

const uncached = async () => {
  const folder = await mkdtemp(path.join(tmpdir(), "endisk-platform-"));
  const disk = await openRealDisk(path.join(folder, "data"));
  const open: Disk["open"] = (name, options) => disk.open(name, { ...options, uncached: true });
  return {
    disk: { ...disk, open },
    complete: <T>(promise: Promise<T>) => promise,
    close: () => rm(folder, { recursive: true }),
  };
};
examineDisk("real, past the page cache", uncached, { readsNow: false });

test("real: platform.crash ends the process at once, and what it wrote is still there", async () => {
  const folder = await mkdtemp(path.join(tmpdir(), "endisk-crash-"));
  const program = `
    import { openRealPlatform } from ${JSON.stringify(new URL("../../brick/platform/linux/platform-io.ts", import.meta.url))};
    const network = { send() {}, onMessage() {}, setPeers() {} };
    const dataFolder = ${JSON.stringify(folder)};
    const platform = await openRealPlatform({ dataFolder, network, log() {} });
    const kv = await platform.disk.openKv("kv");
    kv.write([{ key: Buffer.from("a"), value: Buffer.from("1") }], { sync: false });
    platform.clock.soon(() => console.log("still alive"));
    try { platform.crash(new Error("the reason")); } finally { console.log("still alive"); }`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program]);
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (output += text));
  const [code] = await once(child, "close");
  assert.equal(code, crashExitCode, output);
  assert.match(output, /the reason/);
  assert.doesNotMatch(output, /still alive/);
  const kv = await (await openRealDisk(folder)).openKv("kv");
  assert.equal(kv.get(Buffer.from("a"))?.toString(), "1");
  await assert.rejects((await openRealDisk(folder)).openKv("kv"), DiskError);
  await kv.close();
  await rm(folder, { recursive: true });
});

test("real: a disk writes only to its own folder, and says when its path leads elsewhere", async (t) => {
  const parent = await mkdtemp(path.join(tmpdir(), "endisk-moved-"));
  t.after(() => rm(parent, { recursive: true }));
  const [given, moved] = [path.join(parent, "given"), path.join(parent, "moved")];
  const disk = await openRealDisk(given);
  const kv = await disk.openKv("index");
  await rename(given, moved);
  await assert.rejects(disk.freeBytes(), { code: "ESTALE" });
  await mkdir(given);
  await assert.rejects(disk.freeBytes(), { code: "ESTALE" });
  await (await disk.open("log/a", { create: true })).close();
  await disk.rename("log/a", "keys/b");
  await kv.reopen();
  await kv.close();
  assert.deepEqual(await readdir(given), []);
  assert.deepEqual(await readdir(moved), ["index", "keys", "log"]);
  await assert.rejects(disk.open("log/a"), { code: "ENOENT", message: /open 'log\/a'$/ });
});

test("real: batches written by the worker thread do not leak memory", async (t) => {
  const folder = await mkdtemp(path.join(tmpdir(), "endisk-kv-"));
  t.after(() => rm(folder, { recursive: true }));
  const from = (file: string) => JSON.stringify(new URL(file, import.meta.url));
  // The program writes enough for the worker thread to run JavaScript's GC during a batch.
  const program = `
    import { openRealDisk } from ${from("../../brick/platform/linux/platform-io.ts")};
    import { encodeBatch } from ${from("../../brick/platform/kv-batch.ts")};
    import { memoryPartsDefault as memory } from ${from("../../brick/memory/memory-budget.ts")};
    import { settleCollector } from ${from("../../tools/endisk/runtime/memory-settings.ts")};
    settleCollector(${memoryBytesDefault});
    const kv = await (await openRealDisk(${JSON.stringify(folder)}, { memory })).openKv("kv");
    const value = Buffer.alloc(60);
    const keys = Array.from({ length: 80_000 }, (_, key) => Buffer.from(String(key).padEnd(32)));
    const changes = keys.map((key) => ({ key, value }));
    const write = () =>
      new Promise((resolve, reject) =>
        kv.writeLater(encodeBatch(changes), (failure) => (failure ? reject(failure) : resolve())));
    await write();
    const { arrayBuffers } = process.memoryUsage();
    for (let count = 0; count < 30; count += 1) await write();
    console.log(process.memoryUsage().arrayBuffers - arrayBuffers);
    await kv.close();`;
  const { nodeFlags } = memoryRuntime(memoryBytesDefault);
  const file = path.join(folder, "program.mjs");
  await writeFile(file, program);
  const args = [...nodeFlags, file];
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  assert.match(stdout, /^-?[0-9]+$/m, stderr);
  assert.ok(Number(stdout) < 32 * MiB, `${stdout.trim()} bytes`);
});

const secret = Buffer.alloc(32, "s");

function openBrick(
  self: number,
  options: Partial<Parameters<typeof openNetwork>[0]> = {},
): Promise<RealNetwork> {
  const usual = { boot: 1, listen: "127.0.0.1:0", clusterId: "cluster", secret, encrypt: true };
  return openNetwork({ ...usual, ...options, self, log: () => {} });
}

const until = (holds: () => boolean) => waitFor(String(holds), holds);

const openPair = async (encrypt: boolean) => {
  const a = await openBrick(1, { encrypt });
  const b = await openBrick(2, { encrypt });
  const open = [a, b];
  a.setPeers(new Map([[2, b.address]]));
  b.setPeers(new Map([[1, a.address]]));
  return {
    a,
    b,
    until,
    restartB: async () => {
      await b.close();
      const next = await openBrick(2, { boot: 2, listen: b.address, encrypt });
      next.setPeers(new Map([[1, a.address]]));
      open.push(next);
      return next;
    },
    close: async () => {
      for (const network of open) await network.close();
    },
  };
};
examineNetwork("real, encrypted", () => openPair(true));
examineNetwork("real, not encrypted", () => openPair(false));

describe("real: network with untrusted peers", () => {
  /** Opens two bricks and collects their messages. The second may belong to another cluster. */
  async function meet(options: Parameters<typeof openBrick>[1]) {
    const a = await openBrick(1);
    const b = await openBrick(2, options);
    const arrivals: Message[] = [];
    a.onMessage((_from, message) => arrivals.push(message));
    b.onMessage((_from, message) => arrivals.push(message));
    const close = async () => {
      await a.close();
      await b.close();
    };
    return { a, b, arrivals, close };
  }

  for (const [what, options] of Object.entries({
    secret: { secret: Buffer.alloc(32, "x") },
    cluster: { clusterId: "another" },
  })) {
    test(`a brick with another ${what} is refused in both directions`, async () => {
      const { a, b, arrivals, close } = await meet(options);
      a.setPeers(new Map([[2, b.address]]));
      a.send(2, messageOf(1, 1, Buffer.from("for friends")));
      await until(() => b.stats.refusedConnections > 0 && a.stats.refusedConnections > 0);
      a.setPeers(new Map());
      const refusedByA = a.stats.refusedConnections;
      b.setPeers(new Map([[1, a.address]]));
      b.send(1, messageOf(1, 1, Buffer.from("let me in")));
      await until(() => a.stats.refusedConnections > refusedByA);
      assert.equal(a.stats.connections + b.stats.connections, 0);
      assert.equal(arrivals.length, 0);
      await close();
    });
  }

  /** Sends the bytes to the network and returns everything received until it closes. */
  function provoke(network: RealNetwork, bytes: Buffer): Promise<Buffer> {
    return new Promise((resolve) => {
      const [host, port] = network.address.split(":");
      const socket = net.connect({ host: host!, port: Number(port) }, () => socket.write(bytes));
      const came: Buffer[] = [];
      socket.on("data", (chunk: Buffer) => came.push(chunk));
      socket.on("error", () => {});
      socket.on("close", () => resolve(Buffer.concat(came)));
    });
  }

  test("a peer that sends random bytes is refused, and the brick keeps working", async () => {
    const { a, b, arrivals, close } = await meet({});
    const prng = new Prng(5);
    for (const length of [96, 97, 5000, 200_000]) {
      const answer = await provoke(a, prng.fill(Buffer.alloc(length)));
      // The refusal may be lost if the socket closes before all our junk was read.
      if (answer.length > 0) assert.deepEqual(answer, encodeRefusal(1, "malformed"));
      else assert.ok(length > handshakeRecordBytes);
    }
    assert.ok(a.stats.refusedConnections >= 4);
    a.setPeers(new Map([[2, b.address]]));
    a.send(2, messageOf(1, 1));
    await until(() => arrivals.length === 1);
    await close();
  });

  test("connections that send nothing time out, and those over the limit are refused", async () => {
    const a = await openBrick(1);
    const silent = Array.from({ length: strangersMax + 10 }, () => provoke(a, Buffer.alloc(0)));
    const answers = await Promise.all(silent);
    for (const answer of answers) assert.equal(answer.length, 0);
    assert.equal(a.stats.refusedConnections, strangersMax + 10);
    await a.close();
  });

  test("silent connections over the limit evict their own, and no other address's", async () => {
    const a = await openBrick(1);
    const dial = async (localAddress: string) => {
      const socket = net.connect({ ...parseAddress(a.address), localAddress });
      await once(
        socket.on("error", () => {}),
        "connect",
      );
      return socket.resume();
    };
    const sockets = [await dial("127.0.0.1")];
    for (let at = 0; at < strangersMax; at += 1) sockets.push(await dial("127.0.0.2"));
    await until(() => sockets.some(({ destroyed }) => destroyed));
    assert.equal(
      sockets.findIndex(({ destroyed }) => destroyed),
      1,
    );
    for (const socket of sockets) socket.destroy();
    await a.close();
  });

  test("bricks that dial each other at once end up with one connection that works", async () => {
    const { a, b, arrivals, close } = await meet({});
    // The brick with the higher number learns of its peer first and gets time to connect.
    b.setPeers(new Map([[1, a.address]]));
    b.send(1, messageOf(1, 1));
    await until(() => arrivals.length === 1);
    a.setPeers(new Map([[2, b.address]]));
    a.send(2, messageOf(1, 2));
    await until(() => arrivals.length === 2);
    b.send(1, messageOf(1, 3));
    await until(() => arrivals.length === 3);
    assert.equal(a.stats.connections, 1);
    assert.equal(b.stats.connections, 1);
    await close();
  });

  test("many messages to a busy brick arrive in order", async () => {
    const { a, b, arrivals, close } = await meet({});
    a.setPeers(new Map([[2, b.address]]));
    b.setPeers(new Map([[1, a.address]]));
    a.send(2, messageOf(1, 1));
    await until(() => arrivals.length === 1);
    const before = a.stats.sentMessages;
    for (let request = 2; request <= 20; request += 1) a.send(2, messageOf(1, request));
    assert.equal(a.stats.sentMessages - before, 16);
    await until(() => arrivals.length === 20);
    const inOrder = Array.from({ length: 20 }, (_, at) => at + 1);
    assert.deepEqual(
      arrivals.map(({ request }) => request),
      inOrder,
    );
    await close();
  });

  test("messages beyond the queue limit are dropped and counted", async () => {
    const a = await openBrick(1);
    // An address that neither accepts nor refuses connections for a while.
    const deaf = net.createServer({ pauseOnConnect: true });
    await new Promise<void>((resolve) => deaf.listen(0, "127.0.0.1", resolve));
    const sockets: net.Socket[] = [];
    deaf.on("connection", (socket) => sockets.push(socket));
    a.setPeers(new Map([[2, `127.0.0.1:${(deaf.address() as net.AddressInfo).port}`]]));
    const body = Buffer.alloc(1 << 20);
    for (let request = 1; request <= 70; request += 1) a.send(2, messageOf(1, request, body));
    assert.equal(a.stats.droppedMessages, 7);
    await a.close();
    for (const socket of sockets) socket.destroy();
    deaf.close();
  });
});
