import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../brick/platform/prng.ts";
import { ownLevels } from "../../brick/rpc/feature-level.ts";
import type { MessageRow } from "../../brick/rpc/message.ts";
import { KiB } from "../../brick/sizes.ts";
import { declaredMessages } from "../docs/format-pages.ts";
import { SimCluster } from "../sim/sim-cluster.ts";
import { brickMessages, siteMessages } from "./message-table.ts";

const rows: Record<string, MessageRow> = { ...brickMessages, ...siteMessages };

const prng = new Prng(1);
const wrongJson = ["null", "1", '""', "[]", "[null]", "{}", '{"uuid":0,"shard":-1,"id":[]}', "{"];
/** Wrong JSON, and bytes of every short length that begin with a valid version. */
const garbage = [
  ...wrongJson.map((text) => Buffer.from(text)),
  ...Array.from({ length: 130 }, (_, bytes) =>
    prng.fill(Buffer.alloc(bytes)).fill(1, 0, Math.min(bytes, 2)),
  ),
];

/** The body cut short at many places, and with each of its first bytes inverted. */
function damaged(body: Buffer, format: MessageRow["request"]): Buffer[] {
  const places = [...body.subarray(0, 200).keys(), body.length - 1];
  const inverted = places.map((at) => Buffer.from(body).fill(~body[at]!, at, at + 1));
  // With another number in a field, a message is still valid, and bricks trust each other.
  const invalid = inverted.filter((changed) => format.decode(changed) === null);
  return [...places.map((at) => body.subarray(0, at)), ...invalid];
}

test("the table has every message, each with its own number and a known feature level", () => {
  assert.deepEqual(Object.keys(rows).sort(), [...declaredMessages().keys()].sort());
  const types = Object.values(rows).map(({ type }) => type);
  assert.equal(new Set(types).size, types.length);
  for (const [name, { level }] of Object.entries(rows)) assert.ok(level <= ownLevels.newest, name);
});

test("no malformed request or reply crashes a brick, or changes its data", async () => {
  const cluster = await SimCluster.start();
  const nodes = [...cluster.nodes.values()];
  const samples = new Map<string, Buffer>();
  // The first reply of each type arrives cut short, and its caller must cope.
  cluster.world.network.filter = (from, to, message) => {
    const key = `${message.type} ${message.reply}`;
    if (from === to || samples.has(key)) return true;
    samples.set(key, Buffer.concat(message.body));
    if (message.reply) message.body = [samples.get(key)!.subarray(0, 3)];
    return true;
  };
  const disk = await cluster.volume("secret", { encrypt: true, filledGrains: 8 });
  for (const through of cluster.bricks) {
    // A write may then fail with "try again", but it must be answered.
    const asked = cluster.disk.askWrite(through, through, "text", 64 * KiB);
    assert.notEqual(await cluster.answerTo(asked, 60_000), null);
  }
  await cluster.at(2).api("POST /v1/snapshots", { name: "first", volumes: ["secret"] });
  for (const through of cluster.bricks) await disk.verify({ through });
  cluster.world.network.filter = null;
  assert.ok(samples.size >= 15, `only ${[...samples.keys()]} were seen`);

  const bodiesFor = (type: number, isReply: boolean, format: MessageRow["reply"]) => {
    const sample = samples.get(`${type} ${isReply}`);
    return sample && format ? [...garbage, ...damaged(sample, format)] : garbage;
  };
  for (const row of Object.values(rows)) {
    for (const body of bodiesFor(row.type, true, row.reply)) row.reply?.decode(body);
    const malformed = bodiesFor(row.type, false, row.request);
    for (const body of malformed) row.request.decode(body);
    for (const to of cluster.bricks) {
      const { calls } = cluster.node(cluster.otherThan(to));
      for (const body of malformed) calls.call(to, row, [body], 100, () => {});
    }
    await cluster.run(50);
  }
  assert.ok(
    nodes.every((node) => [...cluster.nodes.values()].includes(node)),
    "a brick stopped",
  );
  await disk.scatter();
  await disk.verify();
});
