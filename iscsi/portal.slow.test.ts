import assert from "node:assert/strict";
import net from "node:net";
import { type TestContext, test } from "node:test";
import type { Clock } from "../brick/platform/platform.ts";
import { Prng } from "../brick/platform/prng.ts";
import { waitFor } from "../test/harness/wait-io.ts";
import { startPortal } from "./portal.ts";
import { type ConnectionLimits, connectionLimitsDefault } from "./session/connection-limits.ts";
import { TestAuthority } from "./testing/authority.ts";
import { ManualClock } from "./testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "./testing/memory-volume.ts";
import { pingAfterIdleMs, pingAnswerMs } from "./wire/limits.ts";
import { Outbox } from "./wire/outbox.ts";
import {
  asyncMessage,
  common,
  decode,
  loginRequest,
  loginResponse,
  logoutRequest,
  logoutResponse,
  reject,
  scsiCommand,
  scsiResponse,
} from "./wire/pdu.ts";
import { type Pdu, PduStream } from "./wire/pdu-stream.ts";
import { encodeText } from "./wire/text-keys.ts";

async function openPortal(
  context: TestContext,
  options: { clock?: Clock; connectionLimits?: ConnectionLimits } = {},
  volume = new MemoryVolume("disk", 1 << 20),
) {
  const directory = memoryDirectory([volume]);
  const portal = await startPortal({
    listen: "127.0.0.1:0",
    announce: "127.0.0.1:3260",
    tag: 1,
    directory,
    authority: new TestAuthority(directory),
    log: () => {},
    ...options,
  });
  context.after(() => portal.close());
  return portal;
}

/** A socket to the portal that returns the received PDUs one by one. */
class Client {
  readonly socket: net.Socket;
  readonly closed: Promise<void>;
  readonly #stream = new PduStream();
  readonly #pdus: Pdu[] = [];
  #wake = () => {};

  constructor(address: string, localAddress = "127.0.0.1") {
    const [host, port] = address.split(":");
    this.socket = net.connect({ host: host!, port: Number(port), localAddress });
    this.socket.on("error", () => {});
    this.closed = new Promise((resolve) => this.socket.once("close", () => resolve()));
    this.socket.on("data", (chunk: Buffer) => {
      this.#stream.push(chunk);
      for (let event = this.#stream.next(); event?.ok; event = this.#stream.next()) {
        this.#pdus.push(event.pdu);
      }
      this.#wake();
    });
  }

  async next(opcode: number): Promise<Buffer> {
    while (this.#pdus.length === 0) await new Promise<void>((resolve) => (this.#wake = resolve));
    const { bhs } = this.#pdus.shift()!;
    assert.equal(common.opcode.get(bhs), opcode);
    return bhs;
  }

  async login(target: string, isid = "00000001"): Promise<number> {
    const outbox = new Outbox();
    const text = encodeText([
      ["InitiatorName", "iqn.2026-11.test:portal"],
      ["TargetName", target],
    ]);
    const stages = { transit: true, currentStage: 1, nextStage: 3 };
    const values = { immediate: true, ...stages, isid: Buffer.from(`8000${isid}`, "hex") };
    outbox.queuePdu(loginRequest, values, [text], text.length);
    this.socket.write(Buffer.concat(outbox.takeBuffers()));
    const answer = decode(loginResponse, await this.next(loginResponse.opcode));
    return (answer.statusClass << 8) | answer.statusDetail;
  }
}

const target = "iqn.2026-11.endisk:disk";

test("a session is listed after login, and logs out when the portal drains", async (context) => {
  const portal = await openPortal(context);
  const client = new Client(portal.address);
  assert.equal(await client.login(target), 0);
  const [summary] = portal.sessions();
  assert.equal(summary?.targetName, target);
  assert.equal(summary?.initiatorName, "iqn.2026-11.test:portal");
  portal.drain();
  const message = decode(asyncMessage, await client.next(asyncMessage.opcode));
  assert.equal(message.event, 1);
  assert.equal(await new Client(portal.address).login(target), 0x0301);
  const outbox = new Outbox();
  outbox.queuePdu(logoutRequest, { immediate: true, initiatorTaskTag: 5 });
  client.socket.write(Buffer.concat(outbox.takeBuffers()));
  await client.next(logoutResponse.opcode);
  await client.closed;
  assert.deepEqual(portal.sessions(), []);
});

async function writeAndEnd(context: TestContext, end: "resetAndDestroy" | "destroy") {
  const volume = new MemoryVolume("disk", 1 << 20);
  const portal = await openPortal(context, {}, volume);
  const client = new Client(portal.address);
  assert.equal(await client.login(target), 0);
  const write = (cmdSn: number) => {
    const outbox = new Outbox();
    const cdb = Buffer.from("2a000000000000000100000000000000", "hex");
    const values = { final: true, write: true, expectedLength: 512, initiatorTaskTag: 1, cmdSn };
    outbox.queuePdu(scsiCommand, { ...values, cdb }, [Buffer.alloc(512, cmdSn)], 512);
    client.socket.write(Buffer.concat(outbox.takeBuffers()));
  };
  // The first command is answered with a unit attention.
  for (const cmdSn of [0, 1]) {
    write(cmdSn);
    await client.next(scsiResponse.opcode);
  }
  // The portal runs in this process, so it reads only after both write and close have arrived.
  write(2);
  client.socket[end]();
  while (portal.sessions().length > 0) await new Promise((resolve) => setTimeout(resolve, 1));
  const read = await volume.read(0, 512);
  assert.equal(read.ok && read.buffers[0]![0], 1);
}

test("a write still unread in the socket when the host resets it is not run", (context) =>
  writeAndEnd(context, "resetAndDestroy"));

test("a write still unread in the socket when the host closes it is not run", (context) =>
  writeAndEnd(context, "destroy"));

test("garbage bytes close only the connection that sent them", async (context) => {
  const portal = await openPortal(context);
  const witness = new Client(portal.address);
  assert.equal(await witness.login(target), 0);
  const prng = new Prng(7);
  for (let round = 0; round < 20; round += 1) {
    const client = new Client(portal.address);
    // Random bytes, with an opcode that is not that of a Login Request.
    const garbage = prng.fill(Buffer.alloc(4096));
    garbage[0] = 0x41;
    garbage[4] = 0;
    garbage.fill(0, 5, 8);
    client.socket.write(garbage);
    await client.closed;
  }
  assert.equal(portal.sessions().length, 1);
  await portal.close();
  await witness.closed;
});

test("4096 stalled logins do not block a valid login", async (context) => {
  const connectionLimits = { ...connectionLimitsDefault, sessionsMax: 96, transientMax: 32 };
  const places = connectionLimits.sessionsMax + connectionLimits.transientMax;
  const portal = await openPortal(context, { connectionLimits });
  const idlers: Client[] = [];
  context.after(() => {
    for (const idler of idlers) idler.socket.destroy();
  });
  const header = Buffer.alloc(20, 0);
  header[0] = 0x43;
  for (let at = 0; at < 4096; at += 1) {
    const idler = new Client(portal.address, `127.0.1.${1 + (at % 8)}`);
    // Send only the start of a Login Request, so that the login stalls.
    idler.socket.write(header);
    idlers.push(idler);
    if (at % 64 === 63) await new Promise((resolve) => idler.socket.once("connect", resolve));
    if (at % 512 === 511) {
      for (const from of ["127.0.0.1", "127.0.1.1"]) {
        const client = new Client(portal.address, from);
        assert.equal(await client.login(target), 0);
        client.socket.destroy();
        await client.closed;
      }
    }
  }
  await Promise.all(idlers.slice(0, 4096 - places).map(({ closed }) => closed));
  const open = idlers.filter(({ socket }) => !socket.destroyed);
  assert(open.length <= places, `${open.length} are open`);
});

test("a PDU that announces 16 MiB of data is refused as soon as its header arrives", async (context) => {
  const portal = await openPortal(context);
  const client = new Client(portal.address);
  assert.equal(await client.login(target), 0);
  const header = Buffer.alloc(48);
  header[0] = 0x40;
  common.dataLength.set(header, 0xff_ffff);
  client.socket.write(header);
  assert.equal((await client.next(reject.opcode))[2], 0x04);
  await client.closed;
});

test("an initiator that trickles single bytes times out like a silent one", async (context) => {
  const clock = new ManualClock();
  const portal = await openPortal(context, { clock });
  const slow = new Client(portal.address);
  assert.equal(await slow.login(target), 0);
  const witness = new Client(portal.address);
  assert.equal(await witness.login(target, "00000002"), 0);
  const pong = Buffer.alloc(48);
  pong[0] = 0x40;
  pong[1] = 0x80;
  pong.fill(0xff, 16, 20);
  for (let second = 0; second < (pingAfterIdleMs + pingAnswerMs) / 1000 + 3; second += 1) {
    slow.socket.write(Buffer.alloc(1));
    witness.socket.write(pong);
    await new Promise((resolve) => setTimeout(resolve, 2));
    clock.advance(1000);
  }
  await waitFor("a timeout", () => portal.sessions().length < 2);
  assert.equal(portal.sessions().length, 1);
  await slow.closed;
});
