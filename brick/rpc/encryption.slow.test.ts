import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import net from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext, TLSSocket } from "node:tls";
import { waitFor } from "../../test/harness/wait-io.ts";
import type { Message } from "../platform/platform.ts";
import { KiB, MiB } from "../sizes.ts";
import { encodeFrameHeader, frameHeaderBytes } from "./frame.ts";
import { Handshake, handshakeRecordBytes, nonceBytes } from "./handshake.ts";
import { openNetwork, type RealNetwork, strangersMax } from "./network-io.ts";

/** Bytes of a connection in one direction, as a man in the middle sees them. */
interface Passing {
  readonly from: "dialer" | "accepter";
  /** The offset of these bytes in that direction's stream. */
  readonly at: number;
  readonly bytes: Buffer;
}

/** A man in the middle between brick 1, which dials, and brick 2. */
class Middle {
  /** The first bytes that the connecting brick sent on the most recent connection. */
  recorded = Buffer.alloc(0);
  /** Returns the bytes to forward instead; null stalls that direction. */
  pass: (passing: Passing) => Buffer | null = ({ bytes }) => bytes;
  /** The proxy's socket to the connecting brick, on the most recent connection. */
  dialer: net.Socket | null = null;
  readonly #server: net.Server;
  readonly #sockets = new Set<net.Socket>();

  constructor(target: string) {
    this.#server = net.createServer((dialer) => {
      this.recorded = Buffer.alloc(0);
      this.dialer = dialer;
      const accepter = dial(target);
      this.#relay("dialer", dialer, accepter);
      this.#relay("accepter", accepter, dialer);
    });
  }

  async listen(): Promise<string> {
    await new Promise<void>((resolve) => this.#server.listen(0, "127.0.0.1", resolve));
    return `127.0.0.1:${(this.#server.address() as net.AddressInfo).port}`;
  }

  #relay(from: Passing["from"], source: net.Socket, target: net.Socket): void {
    let at = 0;
    this.#sockets.add(source);
    source.on("error", () => {});
    source.on("close", () => target.destroy());
    source.on("data", (bytes: Buffer) => {
      if (from === "dialer" && at < 64 * KiB) this.recorded = Buffer.concat([this.recorded, bytes]);
      const passed = this.pass({ from, at, bytes });
      at += bytes.length;
      if (passed === null) source.pause();
      else target.write(passed);
    });
  }

  close(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#server.close();
  }
}

function dial(address: string): net.Socket {
  const [host, port] = address.split(":");
  const socket = net.connect({ host: host!, port: Number(port) });
  return socket.on("error", () => {});
}

/** The self-signed certificate of a stranger, with its key. */
const pem = `-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgW5B3NPrajLQaDtN9
YauLO4fM93S/RbTB+sY6QerZcwmhRANCAATAM6y0mmSkfAtskWn9V8Eh4hAS/YFb
ROzPnlsCb4s/laPF1q76OJqdjYfsSe/jp7iwUqvYVdLBnUJECO7Tv6Ht
-----END PRIVATE KEY-----
-----BEGIN CERTIFICATE-----
MIIBfTCCASOgAwIBAgIUXl4OwK7UvBlCoQYe9U7SR29udLAwCgYIKoZIzj0EAwIw
EzERMA8GA1UEAwwIc3RyYW5nZXIwIBcNMjYxMjI0MTQwMDAyWhgPMjEyNjExMzAx
NDAwMDJaMBMxETAPBgNVBAMMCHN0cmFuZ2VyMFkwEwYHKoZIzj0CAQYIKoZIzj0D
AQcDQgAEwDOstJpkpHwLbJFp/VfBIeIQEv2BW0Tsz55bAm+LP5Wjxdau+jianY2H
7Env46e4sFKr2FXSwZ1CRAju07+h7aNTMFEwHQYDVR0OBBYEFBRpaznR73AFYu+O
2fjd/dunZfPlMB8GA1UdIwQYMBaAFBRpaznR73AFYu+O2fjd/dunZfPlMA8GA1Ud
EwEB/wQFMAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIgRW24IYYMjRliRpKvDwIL9Vnd
U8V85ptmctDwoVUBwfgCIQDf9Vuwc6Jre7tTVuqqrO2mNvPsGcIhah0qVjZswYO3
5w==
-----END CERTIFICATE-----
`;
const certificate = { key: pem, cert: pem };

interface Pair {
  readonly dialer: RealNetwork;
  readonly accepter: RealNetwork;
  readonly middle: Middle;
  readonly arrived: Message[];
  readonly log: string[];
  send(body: string | Buffer): void;
}

async function open(
  t: TestContext,
  options: { encrypt?: boolean; secret?: Buffer } = {},
): Promise<Pair> {
  const log: string[] = [];
  const usual = { boot: 1, clusterId: "cluster", listen: "127.0.0.1:0", encrypt: true };
  const brick = (self: number, secret: Buffer) =>
    openNetwork({
      ...usual,
      ...options,
      self,
      secret,
      log: (line) => log.push(`brick ${self}: ${line}`),
    });
  const secret = Buffer.alloc(32, "s");
  const accepter = await brick(2, secret);
  const dialer = await brick(1, options.secret ?? secret);
  const middle = new Middle(accepter.address);
  t.after(async () => {
    middle.close();
    await dialer.close();
    await accepter.close();
  });
  const arrived: Message[] = [];
  accepter.onMessage((_from, message) => arrived.push(message));
  dialer.setPeers(new Map([[2, await middle.listen()]]));
  const send = (body: string | Buffer) => {
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    dialer.send(2, { type: 1, request: 0, reply: false, boot: 1, body: [bytes] });
  };
  return { dialer, accepter, middle, arrived, log, send };
}

const until = (holds: () => boolean) => waitFor(String(holds), holds);

test("an eavesdropper can read messages only if encryption is off", async (t) => {
  for (const encrypt of [true, false]) {
    const { middle, arrived, send } = await open(t, { encrypt });
    send("the text of a message");
    await until(() => arrived.length === 1);
    assert.equal(arrived[0]!.body[0]!.toString(), "the text of a message");
    assert.equal(middle.recorded.includes("the text of a message"), !encrypt);
  }
});

test("a recorded connection cannot be replayed", async (t) => {
  for (const encrypt of [true, false]) {
    const { accepter, middle, arrived, send } = await open(t, { encrypt });
    send("format the disk");
    await until(() => arrived.length === 1);
    const { recorded } = middle;
    const again = dial(accepter.address);
    again.write(recorded);
    await until(() => accepter.stats.refusedConnections === 1);
    again.destroy();
    assert.equal(arrived.length, 1);
  }
});

test("a byte altered in transit closes the connection, and the bricks reconnect", async (t) => {
  const { accepter, middle, arrived, log, send } = await open(t);
  send("one");
  await until(() => arrived.length === 1);
  middle.pass = ({ from, bytes }) => {
    if (from === "dialer") bytes[bytes.length - 1]! ^= 1;
    return bytes;
  };
  send("two");
  await until(() => accepter.stats.faultyConnections === 1);
  middle.pass = ({ bytes }) => bytes;
  await until(() => accepter.stats.connections === 1);
  send("three");
  await until(() => arrived.length === 2);
  assert.equal(arrived[1]!.body[0]!.toString(), "three");
  assert.ok(log.some((line) => /^brick 2: .*lost brick 1: .*changed on their way/.test(line)));
});

test("a frame injected between the handshake and TLS is not accepted", async (t) => {
  const forged: Message = { type: 9, request: 0, reply: false, boot: 1, body: [] };
  const frame = Buffer.alloc(frameHeaderBytes);
  encodeFrameHeader(forged, { from: 1, version: 1 }, frame, 0);
  const { accepter, middle, arrived, send } = await open(t);
  middle.pass = ({ from, at, bytes }) =>
    from === "dialer" && at === 0 ? Buffer.concat([bytes, frame]) : bytes;
  await until(() => accepter.stats.refusedConnections === 1);
  middle.pass = ({ bytes }) => bytes;
  await until(() => accepter.stats.connections === 1);
  send("real");
  await until(() => arrived.length === 1);
  assert.equal(arrived[0]!.type, 1);
});

test("bricks with different secrets refuse each other, and both log the reason", async (t) => {
  for (const encrypt of [true, false]) {
    const { dialer, accepter, arrived, log, send } = await open(t, {
      encrypt,
      secret: Buffer.alloc(32, "x"),
    });
    send("let me in");
    await until(() => log.length >= 2);
    assert.equal(dialer.stats.connections + accepter.stats.connections + arrived.length, 0);
    const why =
      /^brick (?:1: network: refused by brick 2|2: network: refused 127\S+): another cluster/;
    for (const line of log) assert.match(line, why);
  }
});

test("a connection ends with the secret that it has proved, and returns with the new one", async (t) => {
  const { dialer, accepter, arrived, log, send } = await open(t);
  const [secret, nextSecret] = [Buffer.alloc(32, "s"), Buffer.alloc(32, "n")];
  await until(() => accepter.stats.connections === 1);
  accepter.useSecrets({ secret, nextSecret });
  assert.equal(accepter.stats.connections, 1);
  accepter.useSecrets({ secret: nextSecret, nextSecret: null });
  assert.equal(accepter.stats.connections, 0);
  await until(() => log.some((line) => /^brick 2: .*another cluster secret/.test(line)));
  dialer.useSecrets({ secret, nextSecret });
  await until(() => dialer.stats.connections === 1);
  dialer.useSecrets({ secret: nextSecret, nextSecret: null });
  assert.equal(dialer.stats.connections, 1, "it has proved the new secret already");
  send("hello");
  await until(() => arrived.length === 1);
});

test("an impostor with a TLS certificate but without the secret is refused", async (t) => {
  const { dialer, log } = await open(t);
  const identity = { self: 2, clusterId: "cluster", secret: Buffer.alloc(32, "x"), encrypt: true };
  const impostor = net.createServer((socket) => {
    socket.on("error", () => {});
    socket.once("data", (hello: Buffer) => {
      const handshake = new Handshake(identity, randomBytes(nonceBytes), null);
      socket.write(handshake.receive(hello).record!);
      const options = { isServer: true, secureContext: createSecureContext(certificate) };
      new TLSSocket(socket, options).on("error", () => {});
    });
  });
  t.after(() => impostor.close());
  await new Promise<void>((resolve) => impostor.listen(0, "127.0.0.1", resolve));
  const { port } = impostor.address() as net.AddressInfo;
  dialer.setPeers(new Map([[2, `127.0.0.1:${port}`]]));
  await until(() => log.some((line) => /^brick 1: .*another cluster secret/.test(line)));
  assert.equal(dialer.stats.connections, 0);
});

test("stalled handshakes time out, and real bricks can then connect", async (t) => {
  const { dialer, accepter, middle, arrived, send } = await open(t);
  // Forward the dialer's hello, but stall its TLS handshake.
  middle.pass = ({ from, at, bytes }) => (from === "dialer" && at > 0 ? null : bytes);
  await until(() => middle.recorded.length > handshakeRecordBytes);
  const hello = middle.recorded.subarray(0, handshakeRecordBytes);
  const strangers = Array.from({ length: strangersMax + 10 }, () => dial(accepter.address));
  for (const stranger of strangers) stranger.write(hello);
  await until(() => accepter.stats.refusedConnections >= 10);
  assert.equal(accepter.stats.connections, 0);
  await until(() => accepter.stats.refusedConnections >= strangersMax + 10);
  assert.equal(dialer.stats.connections, 0);
  middle.pass = ({ bytes }) => bytes;
  await until(() => dialer.stats.connections === 1);
  send("at last");
  await until(() => arrived.length === 1);
  for (const stranger of strangers) stranger.destroy();
});

test("a connection that sends nothing is refused and logged with its address", async (t) => {
  const { accepter, log } = await open(t);
  const stranger = dial(accepter.address);
  await until(() => log.some((line) => line.includes("no handshake in time")));
  stranger.destroy();
  assert.match(log.join("\n"), /network: refused 127\.0\.0\.1:\d+: no handshake in time/);
});

test("a backlog for a slow peer is encrypted in pieces of at most 2 MiB", async (t) => {
  const { middle, arrived, send } = await open(t);
  send("first");
  await until(() => arrived.length === 1);
  middle.dialer!.pause();
  const encryptedBytes: number[] = [];
  const sockets = net.Socket.prototype;
  const writev = sockets._writev!;
  sockets._writev = function (chunks, done) {
    const bytes = chunks.reduce((sum, { chunk }) => sum + chunk.length, 0);
    if (this instanceof TLSSocket) encryptedBytes.push(bytes);
    writev.call(this, chunks, done);
  };
  t.after(() => {
    sockets._writev = writev;
  });
  const body = Buffer.alloc(MiB, 7);
  for (let sent = 0; sent < 40; sent += 1) send(body);
  await sleep(20);
  middle.dialer!.resume();
  await until(() => arrived.length === 41);
  assert.ok(Math.max(...encryptedBytes) <= 2 * MiB, encryptedBytes.join(" "));
});

/** Sends bulk messages until one has arrived on a connection of its own. */
async function openBulk({ dialer, accepter, arrived }: Pair) {
  const body = [Buffer.alloc(MiB)];
  const sendBulk = () =>
    dialer.send(2, { type: 2, request: 0, reply: false, boot: 1, body, isBulk: true });
  await until(() => dialer.stats.connections === 1);
  sendBulk();
  await until(() => arrived.length === 1);
  await until(() => dialer.connections().length === 2 && accepter.connections().length === 2);
  arrived.length = 0;
  return sendBulk;
}

test("short messages overtake bulk messages that are stuck", async (t) => {
  for (const encrypt of [true, false]) {
    const pair = await open(t, { encrypt });
    const { dialer, accepter, middle, arrived, send } = pair;
    const sendBulk = await openBulk(pair);
    assert.ok(accepter.connections().every(({ encrypted }) => encrypted === encrypt));
    middle.dialer!.pause();
    for (let count = 0; count < 8; count += 1) sendBulk();
    send("short");
    await until(() => arrived.length === 1);
    middle.dialer!.resume();
    await until(() => arrived.length === 9);
    assert.deepEqual(
      arrived.map(({ type }) => type),
      [1, 2, 2, 2, 2, 2, 2, 2, 2],
    );
    assert.equal(dialer.stats.droppedMessages, 0);
  }
});

test("bulk messages take the regular connection while their own is broken", async (t) => {
  const pair = await open(t);
  const sendBulk = await openBulk(pair);
  pair.middle.dialer!.destroy();
  await until(() => pair.dialer.connections().length === 1);
  sendBulk();
  await until(() => pair.arrived.length === 1);
  assert.deepEqual(pair.log, []);
});

test("a bulk connection ends with the secret that it has proved", async (t) => {
  const pair = await open(t);
  await openBulk(pair);
  pair.accepter.useSecrets({ secret: Buffer.alloc(32, "n"), nextSecret: null });
  assert.deepEqual(pair.accepter.connections(), []);
});
