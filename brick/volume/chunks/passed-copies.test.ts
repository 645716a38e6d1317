import assert from "node:assert/strict";
import { test } from "node:test";
import {
  holdersOf,
  makeBench,
  makeCluster,
  write,
} from "../../../test/testing/volume/gateway-bench.ts";
import { chunkKey } from "../../chunk/key.ts";
import { chunkReleaseMessage } from "../../chunk/mark-messages.ts";
import { noPressure } from "../../cluster/space/brick-space.ts";
import { Prng } from "../../platform/prng.ts";
import { grainBytes, MiB } from "../../sizes.ts";

/** A gateway on brick 1, and a record of the chunks that cross each link. */
function begin({ bricks = 3, copies = 3, level = 2 } = {}) {
  const cluster = makeCluster(70, { copies }, bricks);
  cluster.state = { ...cluster.state, level };
  for (const brick of cluster.bricks.values()) brick.calls.level = level;
  const bench = makeBench(cluster);
  const sent: string[] = [];
  const broken = new Set<string>();
  for (const { number, platform } of cluster.bricks.values()) {
    const { send } = platform.network;
    platform.network.send = (to, message) => {
      const link = `${number}>${to}`;
      if (to !== number && Buffer.concat(message.body).length >= grainBytes) sent.push(link);
      if (broken.has(link)) message.release?.();
      else send(to, message);
    };
  }
  const prng = new Prng(1);
  /** Writes new data, and returns the links that they took, and the holders of the last chunk. */
  const writeNew = async (bytes = MiB) => {
    const data = prng.fill(Buffer.alloc(bytes));
    const sinceMs = cluster.time.nowMs;
    assert.deepEqual(await write(bench, 0, data), { ok: true });
    assert.deepEqual(cluster.violations, []);
    const holders = holdersOf(bench, data.subarray(-grainBytes));
    return { links: sent.splice(0), holders, tookMs: cluster.time.nowMs - sinceMs };
  };
  return { cluster, bench, broken, writeNew };
}

test("a chunk leaves the gateway once, and each holder passes it on", async () => {
  const { links, holders } = await begin({ bricks: 4, copies: 4 }).writeNew();
  assert.deepEqual(links, ["1>2", "2>3", "3>4"]);
  assert.deepEqual(holders, [1, 2, 3, 4]);
});

test("nothing is passed on at feature level 1, or within one machine", async () => {
  assert.deepEqual((await begin({ level: 1 }).writeNew()).links.sort(), ["1>2", "1>3"]);
  const { cluster, writeNew } = begin();
  for (const brick of [1, 2, 3])
    cluster.setBrick(brick, { machine: { id: "a", name: "a", kernel: "a" } });
  assert.deepEqual((await writeNew()).links.sort(), ["1>2", "1>3"]);
});

test("a broken second link is blamed on no brick, and is avoided for a while", async () => {
  const { cluster, bench, broken, writeNew } = begin();
  broken.add("2>3");
  const first = await writeNew();
  assert.deepEqual(first.links, ["1>2", "2>3", "1>3"]);
  assert.deepEqual(first.holders, [1, 2, 3]);
  assert.ok(first.tookMs < 500, `${first.tookMs} ms`);
  // By now, the call that awaited the passed-on chunks has timed out.
  await cluster.time.run(3200);
  for (const brick of [2, 3]) assert.equal(bench.health.isSlow(brick, cluster.time.nowMs), false);
  const second = await writeNew();
  assert.deepEqual(second.links.sort(), ["1>2", "1>3"]);
  assert.equal(bench.stats.writeHedges, 0);
  broken.clear();
  await cluster.time.run(2000);
  assert.deepEqual((await writeNew()).links, ["1>2", "2>3"]);
});

test("a chunk that is lost on its way to a brick short of space is soon sent directly", async () => {
  const { cluster, broken, writeNew } = begin();
  cluster.setBrick(3, { pressure: { ...noPressure, short: true, reserveBytes: 64 * MiB } });
  broken.add("2>3");
  const { links, tookMs } = await writeNew();
  assert.deepEqual(links, ["1>2", "2>3", "1>3"]);
  assert.ok(tookMs < 500, `${tookMs} ms`);
});

test("a brick that throttles gets its chunks directly", async () => {
  const { cluster, writeNew } = begin();
  cluster.setBrick(3, { pressure: { ...noPressure, throttled: true, reserveBytes: 64 * MiB } });
  assert.deepEqual((await writeNew()).links.sort(), ["1>2", "1>3"]);
});

test("a holder that has not yet learnt of the feature level only delays the write", async () => {
  const { cluster, writeNew } = begin();
  cluster.brick(2).calls.level = 1;
  const { links, holders } = await writeNew();
  assert.deepEqual(
    [links, holders],
    [
      ["1>2", "1>3"],
      [1, 2, 3],
    ],
  );
});

test("a frozen brick is replaced, wherever it is in the chain, and no other one is", async () => {
  for (const place of [0, 1]) {
    const chain = (await begin({ bricks: 5 }).writeNew(grainBytes)).holders.slice(1);
    const { cluster, bench, writeNew } = begin({ bricks: 5 });
    // The fake cluster's maps are on every brick, so only chunks are lost.
    const frozen = cluster.brick(chain[place]!);
    const { receive } = frozen;
    frozen.receive = (from, message) => {
      if (message.body[0]!.length < grainBytes) receive(from, message);
    };
    const { holders, tookMs } = await writeNew(grainBytes);
    assert.ok(holders.length === 3 && holders.includes(chain[1 - place]!), `${holders}`);
    assert.equal(bench.stats.writeHedges, 1);
    assert.ok(tookMs < 400 * (place + 1), `${tookMs} ms`);
  }
});

test("a full brick passes chunks on, and is not named as their holder", async () => {
  const chain = (await begin({ bricks: 4 }).writeNew(grainBytes)).holders.slice(1);
  for (const full of chain) {
    const { cluster, writeNew } = begin({ bricks: 4 });
    cluster.brick(full).full = true;
    const { holders, links, tookMs } = await writeNew(grainBytes);
    assert.ok(holders.length === 3 && !holders.includes(full) && tookMs < 50);
    assert.ok(links.includes(chain.join(">")) && links.length === 3, `${links}`);
  }
});

test("a chunk that is corrupted on the second link is sent again directly", async () => {
  const { cluster, writeNew } = begin();
  cluster.onTheWay = (to, body) => {
    if (to === 3 && body.length > MiB) body = Buffer.from(body).fill(0, body.length - 8);
    return body;
  };
  const { links, holders } = await writeNew();
  assert.deepEqual(
    [links, holders],
    [
      ["1>2", "2>3", "1>3"],
      [1, 2, 3],
    ],
  );
});

test("writes keep their copies while messages are lost, doubled and delayed", async () => {
  const { cluster, writeNew } = begin({ bricks: 5 });
  cluster.faults = { lossShare: 0.05, doubleShare: 0.2, delayMsMax: 200 };
  for (let count = 0; count < 40; count += 1) {
    assert.ok((await writeNew(2 * grainBytes)).holders.length >= 3);
  }
});

test("each holder of an abandoned chunk is told of its garbage once", async () => {
  const { cluster, bench } = begin();
  const told: [brick: number, garbageBytes: number][] = [];
  for (const { number, calls } of cluster.bricks.values()) {
    calls.serve(chunkReleaseMessage, (_from, body) => {
      told.push([number, chunkReleaseMessage.request.decode(body)!.garbageBytes]);
    });
  }
  const data = new Prng(2).fill(Buffer.alloc(grainBytes));
  const origin = { branch: 7, grain: 0, sequence: 1, firstSector: 0 };
  const chunk = { key: chunkKey(data), owner: 0, origin, lengthBytes: grainBytes, memory: null };
  const storing = bench.gateway.attached.writer.store(
    { ...chunk, data: [data] },
    () => cluster.volume,
    () => assert.fail("it is abandoned"),
  );
  cluster.time.after(0, () => storing.abandon());
  await cluster.time.run(100);
  assert.deepEqual(
    told.sort(),
    [1, 2, 3].map((brick) => [brick, grainBytes]),
  );
});
