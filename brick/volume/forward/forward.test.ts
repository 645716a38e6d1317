import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../../test/sim/platform/sim-platform.ts";
import { FakeGateway } from "../../../test/testing/volume/fake-gateway.ts";
import { Calls } from "../../rpc/calls.ts";
import type { MessageKind } from "../../rpc/message.ts";
import { KiB } from "../../sizes.ts";
import type { Gateway } from "../gateway/gateway.ts";
import type { Origin, PortalStamp } from "../gateway/operation.ts";
import {
  atomicBytesMax,
  compareBytesMax,
  heldReadsBytesMax,
  orBytesMax,
  readBytesMax,
} from "../limits.ts";
import { type VolumeDone, type VolumeFault, type VolumeRead, VolumeTask } from "../volume.ts";
import { ForwardClient, type ForwardTarget } from "./forward-client.ts";
import {
  decodeForward,
  decodeForwardReply,
  encodeForward,
  encodeForwardFault,
  encodePart,
  type ForwardReply,
  type ForwardRequest,
  forwardAllocationBytesMax,
  forwardBytesMax,
  noPart,
  volumeCancelMessage,
  volumeReadMessage,
  volumeReadPartMessage,
  volumeWriteMessage,
} from "./forward-messages.ts";
import { ForwardService } from "./forward-service.ts";

const uuid = "ab".repeat(16);
const portal = 1;
const server = 2;
const epoch = 5;
const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: 9 };
const at = { brick: server, boot: 1, epoch };
const to: ForwardTarget = {
  at,
  uuid,
  task: undefined,
  portal: { brick: portal, boot: 1, absences: 0 },
};
const timeoutMs = 500;
/** A timeout that is long enough for several retries. */
const longMs = 20_000;

const peers = new Map([
  [portal, "1:1"],
  [server, "2:2"],
]);

interface Arrived {
  kind: string;
  portal: PortalStamp | undefined;
  offsetBytes: number;
  bytes: Buffer;
  task: VolumeTask;
  finish: (result: VolumeDone) => void;
}

/** A portal and a brick whose fake gateway serves the volume at `epoch`. */
class Pair {
  readonly world = new SimWorld(1);
  readonly arrived: Arrived[] = [];
  readonly calls: Calls;
  readonly client: ForwardClient;
  readonly service: ForwardService;
  /** The number of reads that the gateway has begun. */
  reads = 0;
  /** If false, writes stay in flight until the test finishes them. */
  prompt = true;
  stands = true;

  constructor(clientMs = timeoutMs) {
    const platform = this.world.platform(portal);
    platform.network.setBoot(1);
    this.calls = new Calls(platform);
    const other = this.world.platform(server);
    other.network.setBoot(1);
    platform.network.setPeers(peers);
    other.network.setPeers(peers);
    const arrive = (kind: string, offsetBytes: number, bytes: Buffer, origin: Origin) =>
      new Promise<VolumeDone>((resolve) => {
        const task = origin.task!;
        const { portal } = origin;
        this.arrived.push({ kind, offsetBytes, bytes, task, portal, finish: resolve });
        if (this.prompt) resolve({ ok: true });
        task.inFlight = { cancel: () => resolve({ ok: false, fault: { code: "cancelled" } }) };
      });
    const gateway = new FakeGateway((command, origin) => {
      const { type, offsetBytes } = command;
      if (type === "read") return this.#read(offsetBytes, command.lengthBytes);
      if (type === "allocation") {
        const runs = [{ lengthBytes: command.lengthBytes, mapped: false }];
        return Promise.resolve({ ok: true, runs });
      }
      assert.ok("data" in command);
      const compare = type === "compareAndWrite" ? command.compare : [];
      // The network reuses the message's buffer, so what is kept is copied.
      return arrive(type, offsetBytes, Buffer.concat([...compare, ...command.data]), origin);
    }) as unknown as Gateway;
    this.service = new ForwardService(other, new Calls(other), (asked, askedEpoch) =>
      asked === uuid && askedEpoch === epoch ? gateway : undefined,
    );
    this.client = new ForwardClient({
      platform,
      calls: this.calls,
      timeoutMs: clientMs,
      stands: () => this.stands,
      isUp: () => false,
      waiting: () => {},
    });
  }

  /** Sends one raw message and returns its answer, or null on a timeout. */
  ask(type: MessageKind, request: ForwardRequest, data: readonly Buffer[] = []) {
    const body = [encodeForward(request), ...data];
    const answer = new Promise<ForwardReply | null>((resolve) => {
      this.calls.call(server, type, body, timeoutMs, (reply) => {
        resolve(reply.ok ? decodeForwardReply(reply.body) : null);
      });
    });
    return answer;
  }

  /** Fakes a read. Its first byte counts the reads so far, so that tests can tell them apart. */
  async #read(offsetBytes: number, lengthBytes: number): Promise<VolumeRead> {
    this.reads += 1;
    const bytes = bytesAt(offsetBytes, lengthBytes);
    bytes[0] = this.reads;
    return { ok: true, buffers: [bytes.subarray(0, 5), bytes.subarray(5)] };
  }

  /** Restarts the gateway's brick, which then has no attachment. */
  restartServer(): void {
    this.world.machine(server).crash();
    const other = this.world.platform(server);
    other.network.setBoot(2);
    other.network.setPeers(peers);
    new ForwardService(other, new Calls(other), () => undefined);
  }

  cut(cut: boolean): void {
    if (cut) this.world.network.partition([portal], [server]);
    else this.world.network.heal();
  }
}

/** Generates the fake volume's contents for a range. */
function bytesAt(offsetBytes: number, lengthBytes: number): Buffer {
  const bytes = Buffer.alloc(lengthBytes);
  for (let at = 0; at < lengthBytes; at += 1) bytes[at] = ((offsetBytes + at) * 0x9e3779b1) >>> 23;
  return bytes;
}

function requestOf(sequence: number, more: Partial<ForwardRequest> = {}): ForwardRequest {
  const lengthBytes = 4 * KiB;
  const place = { uuid, epoch, offsetBytes: 0, lengthBytes, sequence, lowWater: 1, runsMax: 0 };
  return {
    ...place,
    step: "first",
    nexus: null,
    noticeNext: 0,
    absences: 0,
    gatewayMs: 0,
    ...more,
  };
}

const data = [Buffer.alloc(4 * KiB, 7)];

test("a GET LBA STATUS range is shortened to what one message can describe", async () => {
  const pair = new Pair();
  const range = { offsetBytes: 0, lengthBytes: 2 ** 50 };
  const command = { type: "allocation", ...range, runsMax: 1 } as const;
  const found = await pair.world.complete(pair.client.run(to, command));
  const lengthBytes = forwardAllocationBytesMax;
  assert.deepEqual(found, { ok: true, runs: [{ lengthBytes, mapped: false }] });
});

test("a write that arrives twice is executed once and answered twice", async () => {
  const pair = new Pair();
  pair.prompt = false;
  const first = pair.ask(volumeWriteMessage, requestOf(1), data);
  const second = pair.ask(volumeWriteMessage, requestOf(1), data);
  await pair.world.runFor(50);
  assert.equal(pair.arrived.length, 1);
  pair.arrived[0]!.finish({ ok: true });
  for (const answer of [first, second]) {
    assert.equal((await pair.world.complete(answer))?.ok, true);
  }
  const third = pair.ask(volumeWriteMessage, requestOf(1), data);
  assert.equal((await pair.world.complete(third))?.ok, true);
  assert.equal(pair.arrived.length, 1);
});

test("a late duplicate of a write that was already answered is not executed again", async () => {
  const pair = new Pair();
  await pair.world.complete(pair.ask(volumeWriteMessage, requestOf(1), data));
  const next = requestOf(2, { lowWater: 2 });
  await pair.world.complete(pair.ask(volumeWriteMessage, next, data));
  const again = pair.ask(volumeWriteMessage, requestOf(1), data);
  assert.equal(await pair.world.complete(again), null);
  assert.equal(pair.arrived.length, 2);
});

test("a write that arrives after its cancel is never executed", async () => {
  const pair = new Pair();
  const cancel = await pair.world.complete(pair.ask(volumeCancelMessage, requestOf(1)));
  assert.deepEqual(cancel, { ok: false, fault: { code: "cancelled" } });
  const write = await pair.world.complete(pair.ask(volumeWriteMessage, requestOf(1), data));
  assert.deepEqual(write, { ok: false, fault: { code: "cancelled" } });
  assert.equal(pair.arrived.length, 0);
});

test("a command for a wrong epoch or volume is not executed and returns 'elsewhere'", async () => {
  const pair = new Pair();
  for (const [asked, id] of [
    [{ ...at, epoch: epoch + 1 }, uuid],
    [{ ...at, epoch: epoch - 1 }, uuid],
    [at, "cd".repeat(16)],
  ] as const) {
    const write = pair.client.run(
      { ...to, at: asked, uuid: id },
      { type: "write", offsetBytes: 0, data },
    );
    assert.equal(await pair.world.complete(write), "elsewhere");
    const read = pair.client.run(
      { ...to, at: asked, uuid: id },
      { type: "read", offsetBytes: 0, lengthBytes: 4 * KiB },
    );
    assert.equal(await pair.world.complete(read), "elsewhere");
  }
  assert.equal(pair.arrived.length, 0);
});

test("a long write is forwarded in pieces that cover all its data", async () => {
  const pair = new Pair();
  const bytes = Buffer.alloc(2 * forwardBytesMax + 4 * KiB, "abcdefg");
  const parts = [bytes.subarray(0, 1000), bytes.subarray(1000)];
  const done = pair.client.run(to, { type: "write", offsetBytes: 8 * KiB, data: parts });
  assert.deepEqual(await pair.world.complete(done), { ok: true });
  const landed = Buffer.alloc(bytes.length);
  for (const piece of pair.arrived) piece.bytes.copy(landed, piece.offsetBytes - 8 * KiB);
  assert.ok(landed.equals(bytes));
  assert.equal(pair.arrived.length, 3);
});

async function readLong(pair: Pair, offsetBytes: number, lengthBytes: number): Promise<Buffer> {
  const task = new VolumeTask();
  const read = await pair.world.complete(
    pair.client.run({ ...to, task }, { type: "read", offsetBytes, lengthBytes }),
  );
  assert.equal(task.inFlight, null, "the task keeps no part of a finished read");
  assert.ok(read !== "elsewhere" && read.ok && "buffers" in read);
  return Buffer.concat(read.buffers);
}

test("a long read is executed once and returned in several messages", async () => {
  const pair = new Pair();
  const lengthBytes = 11 * forwardBytesMax + 1536;
  const found = await readLong(pair, 4 * KiB, lengthBytes);
  const expected = bytesAt(4 * KiB, lengthBytes);
  expected[0] = 1;
  assert.ok(found.equals(expected));
  assert.equal(pair.reads, 1);
  await pair.world.runFor(50);
  assert.equal(pair.service.longReads.bytes, 0, "a read is dropped once its reader has it");
  await readLong(pair, 0, forwardBytesMax + 512);
  assert.equal(pair.reads, 2, "a new read is carried out again");
});

test("a long read that the gateway drops midway restarts and returns consistent data", async () => {
  const pair = new Pair();
  const { network } = pair.world;
  let parts = 0;
  network.filter = (from, _to, { type, reply }) => {
    if (from !== server || type !== volumeReadPartMessage.type || !reply) return true;
    parts += 1;
    // When the third part is requested, send a stray message that frees the gateway's buffer.
    if (parts !== 3) return true;
    const request = requestOf(1, { lengthBytes: 10 * forwardBytesMax });
    pair.calls.tell(server, volumeReadPartMessage, [encodeForward(request), encodePart(noPart)]);
    return true;
  };
  const found = await readLong(pair, 0, 10 * forwardBytesMax);
  const expected = bytesAt(0, 10 * forwardBytesMax);
  expected[0] = pair.reads;
  assert.ok(pair.reads > 1, "the read was not dropped");
  assert.ok(found.equals(expected));
});

test("long reads wait while the gateway's buffer is full, and unfetched ones expire", async () => {
  const pair = new Pair();
  const lengthBytes = readBytesMax;
  const askPart = (sequence: number) =>
    pair.ask(volumeReadPartMessage, requestOf(sequence, { lengthBytes }), [encodePart(0)]);
  const fit = heldReadsBytesMax / readBytesMax;
  for (let sequence = 1; sequence <= fit; sequence += 1) {
    assert.equal((await pair.world.complete(askPart(sequence)))?.ok, true);
  }
  assert.equal(pair.service.longReads.bytes, heldReadsBytesMax);
  const late = askPart(fit + 1);
  await pair.world.runFor(timeoutMs / 2);
  assert.equal(pair.reads, fit, "a read began without space");
  const over = encodePart(noPart);
  pair.calls.tell(server, volumeReadPartMessage, [
    encodeForward(requestOf(1, { lengthBytes })),
    over,
  ]);
  assert.equal((await pair.world.complete(late))?.ok, true);
  assert.equal(pair.service.longReads.bytes, heldReadsBytesMax);
  await pair.world.runFor(15_000);
  assert.equal(pair.service.longReads.bytes, 0);
});

test("a request for an invalid or mismatched part of a long read gets no answer", async () => {
  const pair = new Pair();
  const lengthBytes = 2 * forwardBytesMax;
  const ask = (more: Partial<ForwardRequest>, part: Buffer) =>
    pair.world.complete(
      pair.ask(volumeReadPartMessage, requestOf(1, { lengthBytes, ...more }), [part]),
    );
  assert.equal((await ask({}, encodePart(1)))?.ok, true);
  assert.equal(await ask({}, encodePart(2)), null);
  assert.equal(await ask({}, Buffer.alloc(5)), null);
  assert.equal(await ask({ offsetBytes: 512 }, encodePart(0)), null);
  assert.equal(await ask({ lengthBytes: readBytesMax + 512 }, encodePart(0)), null);
  assert.equal(pair.reads, 1);
});

for (const lost of ["the request", "the answer"]) {
  test(`a command is sent again long before its deadline when ${lost} is lost`, async () => {
    const pair = new Pair(longMs);
    const { network } = pair.world;
    const from = lost === "the request" ? portal : server;
    const types = new Set<number>();
    // Drop only the first message of each type.
    network.filter = (sender, _to, { type }) => {
      if (sender !== from || types.has(type)) return true;
      types.add(type);
      return false;
    };
    const startMs = pair.world.clock.nowMs;
    const lengthBytes = 3 * forwardBytesMax;
    const results = [
      pair.client.run(to, { type: "read", offsetBytes: 4096, lengthBytes: 4096 }),
      pair.client.run(to, { type: "read", offsetBytes: 4096, lengthBytes }),
      pair.client.run(to, { type: "write", offsetBytes: 0, data }),
      pair.client.run(to, { type: "compareAndWrite", offsetBytes: 0, compare: data, data }),
    ];
    for (const result of await pair.world.complete(Promise.all(results))) {
      assert.ok(result !== "elsewhere" && result.ok, JSON.stringify(result));
    }
    assert.equal(types.size, 4);
    assert.ok(pair.world.clock.nowMs - startMs < longMs / 10);
    const kinds = pair.arrived.map(({ kind }) => kind);
    assert.deepEqual(kinds.sort(), ["compareAndWrite", "write"], "each change is done once");
  });
}

test("an unanswered command is resent a few times, and not after it has ended", async () => {
  const pair = new Pair(longMs);
  const { network } = pair.world;
  let sent = 0;
  network.filter = (_from, _to, { type }) => {
    if (type !== volumeReadMessage.type && type !== volumeWriteMessage.type) return true;
    sent += 1;
    return false;
  };
  const read = pair.client.run(to, { type: "read", offsetBytes: 0, lengthBytes: 4096 });
  assert.equal(await pair.world.complete(read), "elsewhere");
  assert.ok(sent > 2 && sent <= 6, `${sent} times`);
  sent = 0;
  const task = new VolumeTask();
  const write = pair.client.run({ ...to, task }, { type: "write", offsetBytes: 0, data });
  await pair.world.runFor(100);
  task.cancel();
  const result = await pair.world.complete(write);
  assert.deepEqual(result, { ok: false, fault: { code: "cancelled" } });
  const other = pair.client.run(to, { type: "read", offsetBytes: 0, lengthBytes: 4096 });
  pair.stands = false;
  pair.client.onState();
  assert.equal(await pair.world.complete(other), "elsewhere");
  await pair.world.runFor(2 * longMs);
  assert.equal(sent, 2);
});

test("a write fails as unavailable if its gateway restarts before answering", async () => {
  const pair = new Pair(longMs);
  pair.prompt = false;
  const swap = pair.client.run(to, {
    type: "compareAndWrite",
    offsetBytes: 0,
    compare: data,
    data,
  });
  await pair.world.runFor(100);
  assert.equal(pair.arrived.length, 1);
  // The restarted brick has forgotten the write, and serves nothing under that epoch.
  pair.restartServer();
  const result = await pair.world.complete(swap);
  assert.ok(result !== "elsewhere" && !result.ok);
  assert.equal(result.fault.code, "unavailable");
});

test("a lost write fails only once the gateway has confirmed its cancellation", async () => {
  const pair = new Pair();
  pair.cut(true);
  let ended = false;
  const write = pair.client.run(to, { type: "write", offsetBytes: 0, data }).finally(() => {
    ended = true;
  });
  await pair.world.runFor(10_000);
  assert.equal(ended, false);
  pair.cut(false);
  const result = await pair.world.complete(write);
  assert.ok(result !== "elsewhere" && !result.ok);
  assert.equal(result.fault.code, "unavailable");
  const late = await pair.world.complete(pair.ask(volumeWriteMessage, requestOf(1), data));
  assert.deepEqual(late, { ok: false, fault: { code: "cancelled" } });
  assert.equal(pair.arrived.length, 0);
});

test("a committed write succeeds even though its first answer was lost", async () => {
  const pair = new Pair();
  const { network } = pair.world;
  network.filter = (from) => from !== server;
  const write = pair.client.run(to, { type: "write", offsetBytes: 0, data });
  await pair.world.runFor(5000);
  network.filter = null;
  assert.deepEqual(await pair.world.complete(write), { ok: true });
  assert.equal(pair.arrived.length, 1);
});

test("an unanswered write fails as unavailable once its gateway is gone", async () => {
  const pair = new Pair();
  pair.cut(true);
  const write = pair.client.run(to, { type: "write", offsetBytes: 0, data });
  await pair.world.runFor(2000);
  pair.stands = false;
  const result = await pair.world.complete(write);
  assert.ok(result !== "elsewhere" && !result.ok);
  assert.equal(result.fault.code, "unavailable");
});

test("commands end at once when the cluster state says that their gateway is gone", async () => {
  const pair = new Pair();
  pair.cut(true);
  const startMs = pair.world.clock.nowMs;
  const write = pair.client.run(to, { type: "write", offsetBytes: 0, data });
  const read = pair.client.run(to, { type: "read", offsetBytes: 0, lengthBytes: 4 * KiB });
  await pair.world.runFor(timeoutMs / 5);
  pair.client.onState();
  await pair.world.runFor(timeoutMs / 5);
  // Both commands kept waiting while the attachment existed. Now remove it.
  pair.stands = false;
  pair.client.onState();
  assert.equal(await pair.world.complete(read), "elsewhere");
  const result = await pair.world.complete(write);
  assert.ok(result !== "elsewhere" && !result.ok && result.fault.code === "unavailable");
  assert.ok(pair.world.clock.nowMs - startMs < timeoutMs);
});

test("a cancelled task cancels its command at the gateway", async () => {
  const pair = new Pair();
  pair.prompt = false;
  const task = new VolumeTask();
  const write = pair.client.run({ ...to, task }, { type: "write", offsetBytes: 0, data });
  await pair.world.runFor(50);
  task.cancel();
  const result = await pair.world.complete(write);
  assert.deepEqual(result, { ok: false, fault: { code: "cancelled" } });
  assert.equal(pair.arrived[0]!.task.cancelled, true);
});

test("COMPARE AND WRITE, ORWRITE and WRITE ATOMIC are each forwarded in one message", async () => {
  const pair = new Pair();
  const half = Buffer.alloc(compareBytesMax, 1);
  const other = Buffer.alloc(compareBytesMax, 2);
  const swap = pair.client.run(to, {
    type: "compareAndWrite",
    offsetBytes: 0,
    compare: [half],
    data: [other.subarray(0, 9), other.subarray(9)],
  });
  assert.deepEqual(await pair.world.complete(swap), { ok: true });
  const long = Buffer.alloc(orBytesMax, 3);
  assert.deepEqual(
    await pair.world.complete(
      pair.client.run(to, { type: "orWrite", offsetBytes: 512, data: [long] }),
    ),
    { ok: true },
  );
  const whole = Buffer.alloc(atomicBytesMax, 4);
  const atomic = pair.client.run(to, {
    type: "writeAtomic",
    offsetBytes: 512,
    data: [whole.subarray(0, 9), whole.subarray(9)],
  });
  assert.deepEqual(await pair.world.complete(atomic), { ok: true });
  assert.deepEqual(
    pair.arrived.map(({ kind, bytes }) => [kind, bytes.length]),
    [
      ["compareAndWrite", 2 * compareBytesMax],
      ["orWrite", orBytesMax],
      ["writeAtomic", atomicBytesMax],
    ],
  );
  assert.ok(pair.arrived[0]!.bytes.equals(Buffer.concat([half, other])));
  for (const refused of [
    pair.client.run(to, { type: "orWrite", offsetBytes: 0, data: [long, half] }),
    pair.client.run(to, { type: "writeAtomic", offsetBytes: 0, data: [whole, half] }),
    pair.client.run(to, { type: "compareAndWrite", offsetBytes: 0, compare: [long], data: [long] }),
    pair.client.run(to, {
      type: "compareAndWrite",
      offsetBytes: 0,
      compare: [half],
      data: [half, half],
    }),
  ]) {
    const result = await pair.world.complete(refused);
    assert.ok(result !== "elsewhere" && !result.ok && result.fault.code === "unavailable");
  }
  assert.equal(pair.arrived.length, 3);
});

test("a forwarded command carries its I_T nexus, abort counter and portal outage count", async () => {
  const pair = new Pair();
  const task = new VolumeTask(nexus, 12);
  await pair.world.complete(
    pair.client.run(
      { ...to, task, portal: { ...to.portal, absences: 3 } },
      { type: "write", offsetBytes: 0, data },
    ),
  );
  const arrived = pair.arrived[0]!;
  assert.deepEqual(arrived.task.nexus, nexus);
  assert.equal(arrived.task.noticeNext, 12);
  assert.deepEqual(arrived.portal, { brick: portal, boot: 1, absences: 3 });
});

test("requests have a fixed format, and malformed ones are refused", () => {
  const request = { ...requestOf(7, { lowWater: 5, offsetBytes: 512 }), nexus, noticeNext: 12 };
  const bytes = encodeForward({ ...request, absences: 3, gatewayMs: 258 });
  assert.equal(
    bytes.toString("hex"),
    "01260009" +
      "00001000" +
      "abababababababababababababababab" +
      "0000000000000005" +
      "0000000000000200" +
      "0000000000000007" +
      "0000000000000005" +
      "0000000000000000" +
      "000000000000000c" +
      "0000000000000003" +
      "0000000000000102" +
      "69716e2e323032362d31312e6578616d706c653a612c692c3078303030323364303030303031",
  );
  const body = Buffer.concat([bytes, Buffer.from("data")]);
  const decoded = decodeForward(body);
  assert.deepEqual(decoded?.request, { ...request, absences: 3, gatewayMs: 258 });
  assert.equal(decoded?.data.toString(), "data");
  assert.equal(decodeForward(bytes.subarray(0, bytes.length - 1)), null);
  for (const [at, value] of [
    [0, 2],
    [1, 0],
    [1, 255],
    [60, 1],
    [24, 0xff],
    [64, 0xff],
    [72, 0xff],
  ] as const) {
    const wrong = Buffer.from(bytes);
    wrong[at] = value;
    assert.equal(decodeForward(wrong), null, `byte ${at} = ${value}`);
  }
});

test("a fault keeps its details through encoding and decoding", () => {
  const faults: VolumeFault[] = [
    { code: "miscompare", offsetBytes: 77 },
    { code: "reservation_conflict" },
    { code: "sanitizing" },
  ];
  for (const fault of faults) {
    const body = Buffer.concat(encodeForwardFault(fault));
    assert.deepEqual(decodeForwardReply(body), { ok: false, fault });
  }
  const bad = Buffer.concat(encodeForwardFault({ code: "miscompare" } as VolumeFault));
  assert.equal(decodeForwardReply(bad), null);
});
