import assert from "node:assert/strict";
import { test } from "node:test";
import type { DeletedVolume } from "../../brick/cluster/cluster-state.ts";
import { healthText } from "../../tools/endisk/command-line/health-text.ts";
import { withEvents } from "../state/events.ts";
import type { HealthInput } from "./health-input.ts";
import { isHealthy } from "./problem-codes.ts";
import { problemsOf } from "./problems.ts";
import {
  clusterMs,
  downFor,
  healthyInput,
  moving,
  wallMs,
  withBrick,
  without,
  withShards,
  withState,
  withStats,
} from "./testing/healthy-input.ts";

/** Tests that problems with one cause are merged into one problem with effects. */

/** Returns, for each problem, its code followed by the codes of its effects. */
function codes(facts: HealthInput): string[][] {
  return problemsOf(facts).map(({ code, effects }) => [
    code,
    ...effects.map((effect) => effect.code),
  ]);
}

const shortSinceMs = clusterMs - 90_000;

test("a brick that is down is one problem, with its consequences as effects", () => {
  const facts = withShards(downFor(without(healthyInput(), 3), 90_000), {
    members: [1, 3],
    shortSinceMs,
  });
  assert.deepEqual(codes(facts), [["brick_down", "quorum_thin", "shards_degraded"]]);
  assert.match(
    healthText(problemsOf(facts), wallMs),
    /^health {2}1 problem\n\n {2}warning: brick 3 is down, .*\n {4}so: {2}1 of 3 voters is down .*\n {4}so: {2}1 of 4 map shards is short of replicas.*\n {4}END: .*\n {4}you: start it again/,
  );
});

test("it is a critical problem if the brick with a shard's only replica is down", () => {
  const facts = withShards(downFor(without(healthyInput(), 3), 90_000), {
    members: [3],
    primary: 3,
    shortSinceMs,
  });
  const [problem, ...others] = problemsOf(facts);
  assert.deepEqual(others, []);
  assert.equal(problem!.severity, "critical");
  assert.ok(problem!.effects.some(({ code }) => code === "shards_unavailable"));
  assert.match(
    problem!.advice,
    /^start it again, by .*; without it, some data cannot be reached; [^`]*$/,
  );
});

test("bricks that went down together are one problem, separate from an earlier outage", () => {
  const down = (facts: HealthInput, number: number, agoMs: number) =>
    withBrick(without(facts, number), number, {
      status: "down",
      reachable: false,
      voter: false,
      downSinceMs: clusterMs - agoMs,
    });
  const together = down(down(healthyInput(), 2, 40_000), 3, 90_000);
  assert.deepEqual(
    problemsOf(together).map(({ subject }) => subject),
    ["bricks 2, 3"],
  );
  const apart = down(down(healthyInput(), 2, 40_000), 3, 900_000);
  assert.deepEqual(
    problemsOf(apart).map(({ subject }) => subject),
    ["brick 2", "brick 3"],
  );
});

test("a full cluster, or a damaged disk, is one problem with several effects", () => {
  const full = [1, 2, 3].reduce(
    (facts, number) =>
      withBrick(withStats(facts, number, { usedBytes: 90, freeBytes: 0 }), number, { full: true }),
    healthyInput(),
  );
  assert.deepEqual(codes(full), [["space_exhausted", "brick_full", "brick_full", "brick_full"]]);
  const damaged = withStats(healthyInput(), 2, {
    corruptChunks: 1,
    chunksInDoubt: true,
    damagedRanges: 1,
  });
  assert.deepEqual(codes(withShards(damaged, { damaged: [2] })), [
    ["chunks_damaged", "log_damaged", "replicas_damaged", "shards_degraded"],
  ]);
});

test("a wrong clock on the brick that reports the status gives only one problem", () => {
  const facts = { ...healthyInput(), wallMs: wallMs + 3_600_000 };
  assert.match(problemsOf(facts)[0]!.what, /^the clocks of bricks 1, 2, 3 are up to 1 h off/);
  assert.equal(problemsOf(facts).length, 1);
});

test("a blocked drain reports the volume that blocks it, even a deleted volume", () => {
  const { state } = healthyInput();
  const disk0 = { ...state.volumes.disk0!, copies: 3 };
  const draining = moving(healthyInput(), { status: "draining" });
  const used = withState(draining, { volumes: { disk0 } });
  const [problem, ...others] = problemsOf(used);
  assert.deepEqual(others, []);
  assert.match(problem!.what, /volume disk0 keeps 3 copies, but only bricks 1, 2 can hold them$/);
  assert.equal(problem!.advice, "add 1 brick");
  const record: DeletedVolume = { ...disk0, deletedMs: 1, expiresMs: 2, attachment: null };
  const deleted = withState(draining, { volumes: {}, deleted: { [disk0.uuid]: record } });
  const [because] = problemsOf(deleted);
  assert.match(because!.what, /deleted volume disk0 keeps 3 copies while it can be restored/);
  assert.match(because!.advice, new RegExp(`endisk volume destroy ${disk0.uuid}`));
});

test("the problem of a full cluster reports the space held by deleted volumes", () => {
  const { state } = healthyInput();
  const disk0 = state.volumes.disk0!;
  const record: DeletedVolume = { ...disk0, deletedMs: 1, expiresMs: 2, attachment: null };
  const full = [1, 2, 3].reduce(
    (facts, number) => withStats(facts, number, { usedBytes: 85, freeBytes: 15 }),
    withState(healthyInput(), { volumes: {}, deleted: { [disk0.uuid]: record } }),
  );
  const [problem] = problemsOf(full);
  assert.match(problem!.doing, /; 1 deleted volume can still be restored, with 3MiB$/);
  assert.match(problem!.advice, /`endisk volume destroy UUID`/);
});

test("the advice for an unrecoverable shard lists 8 volumes and counts the rest", () => {
  const well = healthyInput();
  const names = Array.from({ length: 11 }, (_, at) => `disk${at}`);
  const [model] = Object.values(well.state.volumes);
  const volumes = Object.fromEntries(names.map((name) => [name, { ...model!, name }]));
  const shards = well.state.shards.map((shard) => ({ ...shard, damaged: [1, 2], shortSinceMs: 1 }));
  const [problem] = problemsOf(withState(well, { volumes, shards }));
  assert.match(problem!.advice, /restore disk0, .*, disk7 and 3 more from backups/);
});

const olderCopy = { rolledBack: { boot: 1, isRefilled: false } };

test("chunks refetched by a brick started from an older disk copy are not disk damage", () => {
  const older = withBrick(healthyInput(), 2, olderCopy);
  const fetching = { healedChunks: 27, healingChunks: 453, chunksInDoubt: true };
  assert.deepEqual(codes(withStats(older, 2, fetching)), [["older_copy"]]);
  const damaged = withStats(older, 2, { ...fetching, corruptChunks: 1 });
  assert.deepEqual(codes(damaged), [["older_copy"], ["chunks_damaged"]]);
});

test("data may be unreachable with one brick down and one started from an older copy", () => {
  const down = downFor(without(healthyInput(), 3), 90_000);
  assert.ok(!codes(down).flat().includes("data_unreachable"));
  assert.ok(
    codes(withBrick(down, 2, olderCopy))
      .flat()
      .includes("data_unreachable"),
  );
});

test("a problem that quotes an event does not repeat the brick's machine name", () => {
  const onMachines = [1, 2, 3].reduce(
    (facts, number) =>
      withBrick(facts, number, {
        machine: { id: `${number}`, kernel: `${number}`, name: `m${number}` },
      }),
    healthyInput(),
  );
  for (const kind of ["split_brain", "clone_refused"] as const) {
    const text = "brick 2 on m2 has run";
    const draft = { severity: "warning", kind, subject: "brick 2", text } as const;
    const events = withEvents(onMachines.events, [draft], { clusterMs, wallMs });
    const problem = problemsOf({ ...onMachines, events }).find(({ code }) => code === kind);
    assert.equal(problem?.what, text);
  }
});

test("a refused duplicate brick is reported for an hour, even if the clock is set back", () => {
  const draft = {
    severity: "warning",
    kind: "clone_refused",
    subject: "brick 2",
    text: "",
  } as const;
  const facts = healthyInput();
  const codesAfter = (agoMs: number) => {
    const events = withEvents(facts.events, [draft], { clusterMs, wallMs: wallMs - agoMs });
    return codes({ ...facts, events }).flat();
  };
  assert.deepEqual([60_000, 3_600_000, -86_400_000].map(codesAfter), [["clone_refused"], [], []]);
});

test("a rebuild without free space advises adding a brick instead of waiting", () => {
  const lost = withBrick(without(healthyInput(), 3), 3, {
    status: "removed",
    reachable: false,
    voter: false,
    moving: true,
  });
  const [problem] = problemsOf(withStats(lost, 1, { repairStuck: 2 }));
  assert.equal(problem!.code, "brick_removed");
  assert.match(problem!.doing, /cannot be completed: no running brick has the data, or space/);
  assert.match(problem!.advice, /^add a brick$/);
});

test("copies that will not fit are named while a rebuild or a drain still runs", () => {
  const away = { reachable: false, voter: false };
  const ways = [
    { ...away, status: "removed" },
    { ...away, status: "failed" },
    { ...away, status: "down", rebuildSinceMs: clusterMs },
    { ...away, status: "draining" },
    { status: "draining" },
  ] as const;
  const MiB = 2 ** 20;
  for (const way of ways) {
    // 3 MiB are left to copy, and each of the other bricks keeps 10 MiB for hosts.
    const textWith = (freeMiB: number) => {
      const space = { capacityBytes: 100 * MiB, usedBytes: (100 - freeMiB) * MiB };
      const facts = withBrick(withBrick(moving(healthyInput(), way), 1, space), 2, space);
      const { doing, advice } = problemsOf(facts).find(({ subject }) => subject === "brick 3")!;
      return `${doing}. ${advice}`;
    };
    assert.match(textWith(11), /about 1MiB of copies will not fit.*add a brick, or free some/);
    assert.doesNotMatch(textWith(12), /not fit|add a brick/);
  }
});

test("writes that lack copies are a problem before repair has counted them", () => {
  const [problem] = problemsOf(withStats(healthyInput(), 1, { repairShort: 3 }));
  assert.equal(problem!.code, "copies_missing");
  assert.match(problem!.what, /^some recent writes have too few copies$/);
});

test("if all bricks are up, an under-replicated shard's advice is to keep them running", () => {
  const short = { members: [1], candidates: [3], shortSinceMs };
  assert.match(
    problemsOf(withShards(healthyInput(), short))[0]!.advice,
    /^keep all bricks running/,
  );
});

test("a slow disk that is bypassed explains under-replicated shards", () => {
  const slow = withBrick(healthyInput(), 2, { impairment: "slow", isBypassed: true });
  const facts = withShards(slow, { members: [1], candidates: [3], shortSinceMs });
  assert.deepEqual(codes(facts), [["disk_slow", "shards_degraded"]]);
  assert.match(problemsOf(facts)[0]!.doing, /^writes bypass the brick/);
});

test("stalled commands are blamed on the sick disk that writes still wait for", () => {
  const slow = withBrick(healthyInput(), 1, { impairment: "slow", isBypassed: true });
  const report = { stalledVolumes: [slow.state.volumes.disk0!.uuid], unleasedMs: 9000 };
  const facts = withStats(withBrick(slow, 2, { impairment: "hung" }), 2, report);
  assert.deepEqual(codes(facts), [
    ["disk_slow"],
    ["disk_hung", "brick_behind", "commands_stalled"],
  ]);
  assert.match(problemsOf(facts)[1]!.doing, /still wait .* need its copy/);
});

test("commands that wait for a stuck restore are blamed on no brick", () => {
  const down = downFor(without(healthyInput(), 3), 90_000);
  const volume = down.state.volumes.disk0!;
  const stalled = withStats(down, 2, { stalledVolumes: [volume.uuid] });
  const codesWith = (fault: string) => {
    const source = { repository: "", digest: "", backup: "", branch: volume.branch };
    const restore = { ...source, sizeBytes: volume.sizeBytes, doneBytes: 0, fault };
    return codes(withState(stalled, { volumes: { disk0: { ...volume, restore } } })).flat();
  };
  assert.ok(codesWith("").includes("commands_stalled"));
  assert.ok(codesWith("the store is away").includes("restore_stuck"));
  assert.ok(!codesWith("the store is away").includes("commands_stalled"));
});

test("only a disk that hangs explains why its own brick is down", () => {
  const down = downFor(without(healthyInput(), 3), 90_000);
  const hung = withBrick(down, 3, { impairment: "hung" });
  assert.deepEqual(codes(hung), [["disk_hung", "brick_down", "quorum_thin"]]);
  assert.deepEqual(codes(withBrick(down, 3, { impairment: "slow" })), codes(down));
  const both = withBrick(hung, 2, { ...down.state.bricks[3]!, number: 2 });
  assert.ok(problemsOf(both).some(({ what }) => what === "brick 2 is down"));
  assert.deepEqual(codes(withBrick(healthyInput(), 3, { impairment: "disconnected" })), []);
});

test("a brick that is down after a planned stop is reported as stopped", () => {
  const facts = withBrick(downFor(healthyInput(), 1000), 3, { isStopping: true });
  assert.equal(problemsOf(facts)[0]!.what, "brick 3 was stopped");
});

test("too little flash is a note, which ignores spares and unknown classes", () => {
  const spinning = withBrick(healthyInput(), 1, { deviceClass: "hdd" });
  const mixed = withBrick(spinning, 3, { deviceClass: "ssd" });
  assert.deepEqual(codes(mixed), [["classes_mixed"]]);
  assert.ok(isHealthy(problemsOf(mixed)));
  assert.deepEqual(codes(spinning), []);
  assert.deepEqual(codes(withBrick(mixed, 2, { deviceClass: "ssd" })), []);
  assert.deepEqual(codes(withBrick(mixed, 3, { spare: true })), []);
});

test("a brick whose state differs after the same entry is a critical problem of its own", () => {
  const reporting = (entryCount: number) =>
    problemsOf(withStats(healthyInput(), 2, { stateHashes: [{ entryCount, hash: "other" }] }));
  assert.partialDeepStrictEqual(reporting(1), [
    { code: "states_differ", severity: "critical", subject: "brick 2" },
  ]);
  assert.deepEqual(reporting(2), []);
});
