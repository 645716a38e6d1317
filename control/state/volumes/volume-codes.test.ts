import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Branches } from "../../../brick/cluster/branches.ts";
import { domainsOf } from "../../../brick/cluster/placement/failure-domain.ts";
import { noPressure } from "../../../brick/cluster/space/brick-space.ts";
import {
  type Code,
  codeObstacle,
  fragmentBricks,
  inheritedForm,
} from "../../../brick/cluster/volume-codes.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { projectBytes } from "../../node/project-space.ts";
import type { Command } from "../commands.ts";
import { withLayout } from "../testing/machine-layout.ts";
import { green, red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { TestCluster, uuid } from "../testing/test-cluster.ts";

const fourTwo = { dataFragments: 4, copies: 3 } as const;
const protect = (change: object, name = "red") =>
  ({ type: "protectVolume", name, ...change }) as Command;

/** A cluster with one brick for each letter, which names its machine. */
function clusterOn(machines: string): SnapshotScene {
  const cluster = new SnapshotScene(machines.length);
  cluster.state = withLayout(cluster.state, machines);
  return cluster;
}

function refusalOf(cluster: TestCluster, command: Command): string {
  const result = cluster.run(command);
  assert.ok(!result.ok);
  return result.fault.message;
}

test("a code that the bricks or the failure domains cannot carry is refused with the reason", () => {
  assert.match(refusalOf(clusterOn("abcde"), protect(fourTwo)), /4\+2 needs 6 bricks, not 5/);
  const why = /at most 2 in any failure domain, and the 3 failure domains offer 5/;
  const cluster = clusterOn("aaabbc");
  assert.match(refusalOf(cluster, protect(fourTwo)), why);
  const volume = { name: "blue", uuid: uuid(7), sizeBytes: 2 ** 30, degradedWrites: true };
  assert.match(refusalOf(cluster, { type: "createVolume", ...volume, ...fourTwo }), why);
  for (const machines of ["aabbcc", "aaaaaa"]) clusterOn(machines).ok(protect(fourTwo));
});

test("a brick that is being rebuilt lets its failure domain carry no more fragments", () => {
  const rebuilding = (machines: string) => {
    const cluster = clusterOn(machines);
    cluster.down(2);
    cluster.ok({ type: "beginRebuild", number: 2 });
    return cluster;
  };
  assert.match(refusalOf(rebuilding("aaabbc"), protect(fourTwo)), /failure domains offer 5/);
  const cluster = rebuilding("aaabbcc");
  cluster.ok(protect(fourTwo));
  const drain = { type: "drainBrick", number: 7, drain: true } as const;
  assert.match(refusalOf(cluster, drain), /volume red .* failure domains offer 5/);
});

test("the parity of a code follows the copies, and a code excludes a pinned copy", () => {
  const cluster = clusterOn("abcdef");
  cluster.ok(protect(fourTwo));
  assert.equal(cluster.refused(protect(fourTwo)), "no_change");
  assert.match(refusalOf(cluster, protect({ copies: 2 })), /has code 4\+2, which needs 3 copies/);
  assert.match(
    refusalOf(cluster, protect({ ...fourTwo, copies: 1 })),
    /would be 4\+0; the codes are 2\+1/,
  );
  assert.match(refusalOf(cluster, protect({ ...fourTwo, copies: 4 })), /4\+3 needs 7 bricks/);
  const pin = { type: "pinVolume", name: "red", brick: 1 } as const;
  assert.match(refusalOf(cluster, pin), /turn the code off/);
  cluster.ok(protect({ dataFragments: 1 }));
  cluster.ok(pin);
  assert.match(refusalOf(cluster, protect(fourTwo)), /unpin it from brick 1/);
});

test("an encrypted volume is not compressed", () => {
  const cluster = clusterOn("abc");
  const { volumes } = cluster.state;
  const encrypted = { ...volumes.red!, keyDomain: 1 };
  cluster.state = { ...cluster.state, keyDomainNext: 2, volumes: { ...volumes, red: encrypted } };
  assert.match(refusalOf(cluster, protect({ compress: true })), /encrypted/);
  cluster.ok(protect({ compress: true }, "green"));
});

test("a volume remembers that it was compressed, but its data do not become cold by that", () => {
  const cluster = clusterOn("abc");
  for (const compress of [true, false]) cluster.ok(protect({ compress }));
  const { coldAtMs, branch } = cluster.state.volumes.red!;
  assert.equal(coldAtMs, 0);
  assert.deepEqual(new Branches().coldFormOf(cluster.state, branch), {});
});

test("a drain that would leave too few bricks for a code is refused", () => {
  const cluster = clusterOn("aaabbcc");
  cluster.ok(protect(fourTwo));
  const drain = (number: number) => ({ type: "drainBrick", number, drain: true }) as const;
  assert.match(refusalOf(cluster, drain(7)), /volume red .* failure domains offer 5/);
  cluster.ok(drain(1));
  assert.match(refusalOf(cluster, drain(2)), /needs 6 bricks, not 5/);
});

test("shared data get the smallest k of their readers, and clones inherit the code", () => {
  const cluster = clusterOn("abcdef");
  const branches = new Branches();
  const formOf = (name: string) =>
    branches.coldFormOf(cluster.state, cluster.state.volumes[name]!.branch);
  const snapshot = cluster.take("first", [red, green]);
  assert.deepEqual(formOf("red"), {});
  cluster.ok(protect({ ...fourTwo, compress: true }));
  cluster.clone("blue", red, snapshot, uuid(7));
  for (const name of ["red", "blue"]) {
    assert.deepEqual(formOf(name), { dataFragments: 4, compress: true });
  }
  cluster.ok(protect({ dataFragments: 2, compress: false, now: true }, "blue"));
  assert.deepEqual(formOf("red"), { dataFragments: 2, coldAtMs: cluster.state.clusterTimeMs });
  assert.deepEqual(formOf("green"), {});
});

test("fragments lie on different bricks, at most m in a failure domain, and stay where they are", async () => {
  const layout = fc.array(fc.constantFrom(..."abcde"), { minLength: 3, maxLength: 12 });
  const codes = fc.record({
    dataFragments: fc.constantFrom(2, 4),
    copies: fc.constantFrom(2, 3, 4),
  });
  const check = (machines: string[], code: Required<Code>, seed: number) => {
    const state = withLayout(new TestCluster(machines.length).state, machines.join(""));
    const key = new Prng(seed).fill(Buffer.alloc(32));
    const bricks = fragmentBricks(state, code, key);
    assert.equal(bricks.includes(0), codeObstacle(state, code) !== null);
    const placed = bricks.filter((brick) => brick !== 0);
    assert.equal(new Set(placed).size, placed.length);
    for (const together of Map.groupBy(placed, domainsOf(state).of).values()) {
      assert.ok(together.length < code.copies);
    }
    if (bricks.includes(0)) return;
    // A brick that is away changes the place of its own fragment only.
    const without = fragmentBricks(state, code, key, [], (brick) => brick !== bricks[1]);
    assert.deepEqual(without.with(1, 0), bricks.with(1, 0));
    const holders = bricks.toReversed().with(0, 0);
    assert.deepEqual(fragmentBricks(state, code, key, holders).with(0, 0), holders);
  };
  await fc.assert(fc.property(layout, codes, fc.nat(), check));
});

test("a restored or mirrored volume inherits a code only where the cluster can carry it", () => {
  const original = { ...fourTwo, compress: true } as const;
  const inherited = (machines: string) => inheritedForm(clusterOn(machines).state, original);
  assert.deepEqual(inherited("abcdef"), { dataFragments: 4, compress: true });
  assert.deepEqual(inherited("abc"), { compress: true });
});

test("a project pays (k + m) / k for each byte of a volume with a code", () => {
  const cluster = clusterOn("abcdef");
  cluster.ok(protect(fourTwo));
  const volume = { ...cluster.state.volumes.red!, project: "lab" };
  const state = { ...cluster.state, volumes: { red: volume } };
  assert.deepEqual(projectBytes(state, new Map([[volume.branch, 1000]]), new Map()), [
    ["lab", 1500],
  ]);
});

test("fragments that share a rack are placed and rebuilt on different machines", () => {
  const state = withLayout(new TestCluster(8).state, "aabbccdd", "xxxxyyyy");
  const code = { dataFragments: 2, copies: 3 };
  const [, machineOf] = domainsOf(state).levels;
  for (let seed = 0; seed < 20; seed += 1) {
    const key = new Prng(seed).fill(Buffer.alloc(32));
    const placed = fragmentBricks(state, code, key);
    const rebuilt = fragmentBricks(state, code, key, placed.with(3, 0), (it) => it !== placed[3]);
    for (const bricks of [placed, rebuilt]) {
      assert.equal(new Set(bricks.filter(Boolean).map(machineOf)).size, 4);
    }
  }
});

test("a brick in its last tenth gets fragments only where a code needs it or its machine", () => {
  const withFirstTight = (machines: string) => {
    const state = withLayout(new TestCluster(machines.length).state, machines);
    const brick = state.bricks[1]!;
    const pressure = { ...noPressure, storedBytes: 0.95 * brick.capacityBytes };
    return { ...state, bricks: { ...state.bricks, 1: { ...brick, pressure } } };
  };
  const twoTwo = { dataFragments: 2, copies: 3 };
  for (let seed = 0; seed < 20; seed += 1) {
    const key = new Prng(seed).fill(Buffer.alloc(32));
    assert.ok(!fragmentBricks(withFirstTight("abcdef"), twoTwo, key).includes(1));
    assert.ok(fragmentBricks(withFirstTight("abcdef"), fourTwo, key).includes(1));
    assert.ok(fragmentBricks(withFirstTight("abbccd"), twoTwo, key).includes(1));
  }
});
