import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { BrickRecord } from "../../brick/cluster/cluster-state.ts";
import { GiB } from "../../brick/sizes.ts";
import { attachGrantOf } from "../api/volumes/volume-access.ts";
import { redirectBrick } from "../state/hosts/access.ts";
import { type Path, planEvacuation, servedVolumes } from "./gateway-planner.ts";
import { event, happen, Model, transferAfterMs, writeAll } from "./testing/planner-model.ts";
import { heldBy, makeStable, membersOf, rest, span } from "./testing/replica-balance.ts";

/** Each word is a brick: its machine, then "+" for flash, "-" for a spinning disk, or "?". */
const mixed = "a+ a- b+ b- c+ c-";

function change(cluster: Model, number: number, fields: Partial<BrickRecord>): void {
  const { bricks } = cluster.state;
  const brick = { ...bricks[number]!, ...fields };
  cluster.state = { ...cluster.state, bricks: { ...bricks, [number]: brick } };
}

/** Spinning disks are twenty times as large as the others. Each gateway serves one volume. */
function modelOf(layout: string, gateways: readonly number[], level = 2): Model {
  const words = layout.split(" ");
  const cluster = new Model(words.length, 6 * span, span);
  cluster.state = { ...cluster.state, level };
  for (const [at, [name, kind]] of words.entries()) {
    change(cluster, at + 1, {
      machine: { id: name!, name: name!, kernel: name! },
      capacityBytes: (kind === "-" ? 20 : 1) * GiB,
      ...(kind !== "?" && { deviceClass: kind === "+" ? "ssd" : "hdd" }),
    });
  }
  for (const [at, gateway] of gateways.entries()) cluster.attach(`v${at}`, gateway);
  cluster.settle();
  writeAll(cluster);
  makeStable(cluster);
  rest(cluster, 20);
  cluster.state = { ...cluster.state, clusterTimeMs: cluster.nowMs };
  return cluster;
}

/** "PRIMARY: MEMBERS" of the volume's shards, which must all be alike. */
function viewOf(cluster: Model, name = "v0"): string {
  const views = cluster.shardsOf(name).map(({ primary, members }) => `${primary}: ${members}`);
  assert.equal(new Set(views).size, 1, `${views}`);
  return views[0]!;
}

const holdersOf = (cluster: Model) => [...new Set(membersOf(cluster).flat())].sort();

test("maps spread evenly over the flash, and the flash on a gateway's machine leads", () => {
  const cluster = modelOf(mixed, [1, 2, 3, 4, 5, 6]);
  const primaries = Object.keys(cluster.state.volumes).map((name) => viewOf(cluster, name)[0]);
  assert.deepEqual(primaries, [..."113355"]);
  assert.deepEqual(heldBy(cluster), [16, 0, 16, 0, 16, 0]);
  cluster.assertWhole();
  const unused = membersOf(modelOf(mixed, [])).flat();
  assert.deepEqual(unused.toSorted().join(""), [..."135"].map((it) => it.repeat(16)).join(""));
});

test("shards that are added for a volume begin on flash", () => {
  const cluster = modelOf(mixed, [1, 2, 3, 4, 5, 6]);
  cluster.state = { ...cluster.state, shardsPerBrick: 8 };
  cluster.attach("more", 4);
  assert.equal(cluster.state.shards.length, 7 * span);
  assert.match(viewOf(cluster, "more"), /^3: (1,3|3,5)$/);
});

test("a gateway on a machine without flash has no replica if two others have flash", () => {
  assert.deepEqual(holdersOf(modelOf("a+ a- b+ b- c-", [5])), [1, 3]);
});

test("with flash in only one machine, the other replica is on another machine", () => {
  const cluster = modelOf("a+ a+ a- b- c-", [1, 4, 5]);
  assert.match(viewOf(cluster, "v0"), /^1: 1,[45]$/);
  assert.match(viewOf(cluster, "v1"), /^4: [12],4$/);
  assert.match(viewOf(cluster, "v2"), /^5: [12],5$/);
});

test("flash keeps its maps while it is much fuller than the spinning disks, or full", () => {
  const cluster = modelOf(mixed, [1, 4]);
  const before = membersOf(cluster);
  for (const brick of [1, 3, 5]) cluster.fill(brick, 0.9);
  assert.equal(rest(cluster, 0), 0);
  for (const brick of [1, 3, 5]) change(cluster, brick, { full: true });
  assert.equal(rest(cluster, 0), 0);
  assert.deepEqual(membersOf(cluster), before);
});

test("flash that is fuller than other flash sheds its maps to flash, not to spinning disks", () => {
  for (const layout of [mixed, "a+ a- b+ b- c- c-"]) {
    const cluster = modelOf(layout, [1]);
    cluster.fill(1, 0.9);
    cluster.settle();
    assert.deepEqual(cluster.shardsOf("v0")[0]!.members, layout === mixed ? [3, 5] : [1, 3]);
  }
});

test("maps leave flash whose file system is full, and return only once it takes new data", () => {
  const cluster = modelOf("a+ a- b+ b-", [2]);
  cluster.setFull(1, true);
  cluster.settle();
  assert.equal(viewOf(cluster), "2: 2,3");
  cluster.fill(1, 1);
  change(cluster, 1, { full: true });
  cluster.settle();
  assert.equal(viewOf(cluster), "2: 2,3");
  cluster.fill(1, 0.9);
  cluster.settle();
  assert.equal(viewOf(cluster), "1: 1,3");
});

test("flash that is too small for the maps is not preferred", () => {
  const cluster = modelOf(mixed, []);
  for (const brick of [2, 4, 6]) change(cluster, brick, { capacityBytes: 2000 * GiB });
  cluster.attach("v0", 2);
  makeStable(cluster);
  cluster.settle();
  assert.match(viewOf(cluster), /^2: /);
});

test("after a flash brick's reboot, short or long, its maps are where they were", () => {
  for (const layout of [mixed, "a+ a- b+ b-"]) {
    for (const awayMs of [0, 2 * transferAfterMs]) {
      const cluster = modelOf(layout, [2]);
      const before = viewOf(cluster);
      cluster.down(1);
      cluster.settle();
      writeAll(cluster);
      cluster.nowMs += awayMs;
      cluster.settle();
      const isRebuilt = cluster.shardsOf("v0").every(({ members }) => members.length === 2);
      assert.equal(isRebuilt, awayMs > 0);
      cluster.up(1);
      cluster.settle();
      if (awayMs === 0) assert.equal(viewOf(cluster), before);
      assert.match(viewOf(cluster), /^1: 1,[35]$/);
      assert.equal(rest(cluster, 0), 0);
    }
  }
});

test("an unknown class is neither preferred nor avoided, unless both others are there", () => {
  assert.match(viewOf(modelOf("a+ a? b+ b? c+ c?", [2])), /^2: /);
  assert.match(viewOf(modelOf("a? a- b? b- c? c-", [2])), /^2: 2,[46]$/);
  assert.deepEqual(holdersOf(modelOf("a+ a? b+ b- c?", [2, 5])), [1, 3]);
});

test("maps move to flash when an upgrade is finished, each replica once", () => {
  const cluster = modelOf(mixed, [2], 1);
  assert.match(viewOf(cluster), /^2: 2,[46]$/);
  cluster.state = { ...cluster.state, level: 2 };
  cluster.stableVolumes.clear();
  const visited = new Set<number>();
  for (let round = 0; round < 100; round += 1) {
    cluster.transfer();
    cluster.plan();
    for (const { candidates } of cluster.shardsOf("v0"))
      for (const it of candidates) visited.add(it);
  }
  assert.equal(viewOf(cluster), `1: ${[...visited].sort()}`);
  assert.deepEqual(holdersOf(cluster), [1, 3, 5]);
  cluster.assertWhole();
});

test("after any faults and changes of class, planning ends with every shard whole", async () => {
  const guess = fc.record({ kind: fc.constant("guess"), at: fc.nat(11) });
  const events = fc.array(
    fc.oneof({ weight: 8, arbitrary: event }, { weight: 1, arbitrary: guess }),
    {
      maxLength: 60,
      size: "max",
    },
  );
  const property = fc.property(events, (story) => {
    const cluster = modelOf(mixed, [2]);
    for (const { kind, at } of story) {
      if (kind !== "guess") happen(cluster, { kind, at });
      else change(cluster, (at % 6) + 1, { deviceClass: at < 6 ? "ssd" : "hdd" });
    }
    for (const { number, reachable, full } of Object.values(cluster.state.bricks)) {
      if (!reachable) cluster.up(number);
      if (full) cluster.setFull(number, false);
    }
    cluster.settle();
    cluster.assertWhole();
  });
  await fc.assert(property, { numRuns: 60 });
});

/** Where the only volume belongs, if its host is logged in at these portals. */
function homesOf(cluster: Model, portals: readonly number[], local: readonly number[] = []) {
  const [uuid] = Object.keys(cluster.state.attachments);
  const paths: Path[] = portals.map((brick) => {
    return { brick, host: "host", isLocal: local.includes(brick) };
  });
  return servedVolumes(cluster.state, new Map([[uuid!, paths]]))[0]!.homes;
}

test("a gateway belongs on flash, but first on its host's machine and at its portals", () => {
  const cluster = modelOf("a+ a- b+ b- c-", [2]);
  const all = [1, 2, 3, 4, 5];
  assert.deepEqual(homesOf(cluster, all), [1, 3]);
  assert.deepEqual(homesOf(cluster, all, [3, 4]), [3]);
  assert.deepEqual(homesOf(cluster, all, [5]), [5]);
  assert.deepEqual(homesOf(cluster, [2]), [2]);
  const moves = planEvacuation(servedVolumes(cluster.state, new Map()), 2);
  assert.equal(moves[0]!.to, 1);
});

test("hosts are sent to flash, but not all to the few machines that have some", () => {
  for (const [layout, expected] of [
    ["a+ a- b+ b- c- d-", [1, 3]],
    ["a+ a- b- b- c- d-", [1, 3, 4, 5]],
  ] as const) {
    const cluster = modelOf(layout, [1]);
    cluster.ok({ type: "drainBrick", number: 6, drain: true });
    const { portals } = attachGrantOf(cluster.state, cluster.state.volumes.v0!);
    const offered = portals.flatMap(({ brick, isLastChoice }) => (isLastChoice ? [] : brick));
    const hosts = Array.from({ length: 40 }, (_, at) => `host ${at}`);
    const redirects = new Set(hosts.map((host) => redirectBrick(cluster.state, 6, host)));
    assert.deepEqual([offered, [...redirects].sort()], [expected, expected]);
    assert.deepEqual(homesOf(cluster, [1, 2, 3, 4, 5]), expected);
  }
});
