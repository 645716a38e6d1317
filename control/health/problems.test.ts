import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { noPressure } from "../../brick/cluster/space/brick-space.ts";
import { healthText } from "../../tools/endisk/command-line/health-text.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import { selfSignedCertificate } from "../api/self-signed.ts";
import { emptyEventLog, withEvents } from "../state/events.ts";
import { uuid } from "../state/testing/test-cluster.ts";
import { clockDifferenceMsMax } from "./bricks/brick-problems.ts";
import { certificateWarnMs } from "./bricks/certificate-problems.ts";
import type { HealthInput } from "./health-input.ts";
import { isHealthy } from "./problem-codes.ts";
import { problemsOf } from "./problems.ts";
import {
  clusterMs,
  downFor,
  healthyInput,
  hourMs,
  moving,
  noted,
  wallMs,
  withBrick,
  without,
  withShards,
  withState,
  withStats,
} from "./testing/healthy-input.ts";
import { gcStuckAfterMs } from "./volumes/map-problems.ts";

interface Case {
  readonly code: string;
  readonly severity?: Problem["severity"];
  /** `broken` adds the problem to a healthy input, and `healed` solves it. */
  readonly broken: (well: HealthInput) => HealthInput;
  readonly healed?: (broken: HealthInput) => HealthInput;
  readonly agoMs?: number;
  readonly what: RegExp;
  readonly doing: RegExp;
  readonly advice: RegExp;
}

const schedule = { uuids: [uuid(50)], keep: { hourly: 1 }, setMs: wallMs - 5 * hourMs };

const certificateOf = (untilMs: number) => {
  const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const names = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
  const wanted = { keys, names, serial: Buffer.of(1), fromMs: wallMs - hourMs, untilMs };
  return { chain: selfSignedCertificate(wanted), sealedKey: "ab" };
};

const offsite = {
  name: "offsite",
  id: uuid(60),
  address: "/srv/backup",
  endpoint: "",
  region: "",
  isEncrypted: true,
  isConfirmed: true,
  rateBytes: 0,
  brick: 0,
  keyDomain: 1,
  keyCheck: uuid(61),
  sealed: "",
  tendedMs: wallMs - hourMs,
  damagedCount: 0,
};
/** The volume has an hourly backup schedule, and its last backup is `agoMs` old. */
const backedUpAgo = (well: HealthInput, agoMs: number): HealthInput => {
  const to = { repository: offsite.id, uuid: uuid(50) };
  const backup = { ...to, snapshot: uuid(62), digest: "5c".repeat(32), takenMs: wallMs - agoMs };
  const rule = { everyMs: hourMs, keep: { daily: 7 }, setMs: wallMs - 9 * hourMs, begunMs: 0 };
  return withState(well, {
    repositories: { offsite },
    backupSchedules: [{ repository: offsite.id, uuids: [uuid(50)], ...rule }],
    backedUp: [backup],
  });
};
const stuckRun = (well: HealthInput, fault: string, brick = 0): HealthInput => {
  const times = { takenMs: wallMs - 2 * hourMs, lockedUntilMs: 0 };
  const snapshot = { id: uuid(64), name: "backup-1", scheduled: false, ...times, volumes: {} };
  const run = { id: uuid(63), repository: offsite.id, snapshot: uuid(64), uuids: [uuid(50)] };
  const since = { begunMs: wallMs - 2 * hourMs, faultSinceMs: fault === "" ? 0 : wallMs - hourMs };
  return withState(well, {
    snapshots: [snapshot],
    repositories: { offsite: { ...offsite, brick } },
    backupRuns: { [run.id]: { ...run, ...since, scheduled: true, fault } },
  });
};

const journalSpaceFreed = { atMs: clusterMs - 60_000, epoch: 2, markedMs: 0 };

const cases: readonly Case[] = [
  {
    code: "backup_old",
    broken: (well) => backedUpAgo(well, 3 * hourMs),
    healed: (broken) => backedUpAgo(broken, 2 * hourMs),
    agoMs: 3 * hourMs,
    what: /^volume disk0 has no new backup in offsite, though one is due every 1 h$/,
    doing: /has everything that was written meanwhile$/,
    advice: /`endisk backup status`/,
  },
  {
    code: "backup_old",
    broken: (well) => withState(backedUpAgo(well, 0), { backedUp: [] }),
    healed: (broken) => backedUpAgo(broken, 0),
    agoMs: 9 * hourMs,
    what: /^volume disk0 has no backup in offsite/,
    doing: /^the next backup/,
    advice: /back up less often$/,
  },
  {
    code: "backup_stuck",
    broken: (well) => stuckRun(well, "access denied"),
    healed: (broken) => stuckRun(broken, ""),
    agoMs: hourMs,
    what: /^volume disk0 cannot be backed up to offsite: access denied$/,
    doing: /^it is retried automatically/,
    advice: /^fix the error; `endisk repository test offsite` shows whether/,
  },
  {
    code: "backup_stuck",
    broken: (well) => withState(stuckRun(well, "cannot take snapshot"), { snapshots: [] }),
    healed: (broken) => stuckRun(broken, ""),
    agoMs: hourMs,
    what: /^volume disk0 cannot be backed up to offsite: cannot take snapshot$/,
    doing: /^it is retried automatically/,
    advice: /^the repository is not the cause/,
  },
  {
    code: "backups_damaged",
    broken: (well) =>
      withState(well, { repositories: { offsite: { ...offsite, damagedCount: 2 } } }),
    healed: (broken) => withState(broken, { repositories: { offsite } }),
    agoMs: hourMs,
    what: /^2 backups in repository offsite cannot be read completely, or are gone$/,
    doing: /^the other backups/,
    advice: /`endisk repository verify offsite` names them/,
  },
  {
    code: "recovery_key_unconfirmed",
    broken: (well) =>
      withState(well, { repositories: { offsite: { ...offsite, isConfirmed: false } } }),
    healed: (broken) => withState(broken, { repositories: { offsite } }),
    what: /^nobody has confirmed that the recovery key of repository offsite is saved$/,
    doing: /END cannot restore them without that key$/,
    advice: /`endisk repository confirm offsite`$/,
  },
  {
    code: "certificate_ends",
    broken: (well) => withState(well, { certificate: { chain: "PEM", sealedKey: "ab" } }),
    what: /^the certificate for browsers cannot be read$/,
    doing: /hosts are not affected/,
    advice: /`endisk certificate set`/,
  },
  {
    code: "certificate_ends",
    broken: (well) =>
      withState(well, { certificate: certificateOf(wallMs + certificateWarnMs - 1000) }),
    healed: (broken) =>
      withState(broken, { certificate: certificateOf(wallMs + certificateWarnMs + 1000) }),
    what: /^the certificate for browsers expires on 2026-10-21$/,
    doing: /hosts are not affected/,
    advice: /`endisk certificate set`/,
  },
  {
    code: "snapshot_late",
    broken: (well) =>
      withState(well, { schedules: [{ ...schedule, takenMs: wallMs - 2 * hourMs }] }),
    healed: (broken) => withState(broken, { schedules: [{ ...schedule, takenMs: wallMs }] }),
    agoMs: 2 * hourMs,
    what: /^volume disk0 had no scheduled snapshot$/,
    doing: /tried every minute/,
    advice: /`endisk snapshot create NAME --volume disk0`/,
  },
  {
    code: "snapshot_late",
    broken: (well) => withState(well, { schedules: [{ ...schedule, takenMs: 0 }] }),
    healed: (broken) =>
      withState(broken, { schedules: [{ ...schedule, takenMs: 0, setMs: wallMs - 60_000 }] }),
    agoMs: 5 * hourMs,
    what: /^volume disk0 had no scheduled snapshot$/,
    doing: /makes up for those that were missed$/,
    advice: /^fix the other problems first/,
  },
  {
    code: "journals_short",
    broken: (well) =>
      [1, 2, 3].reduce(
        (facts, number) => withBrick(facts, number, { capacityBytes: 100, usedBytes: 80 }),
        withState(well, { journalSpaceFreed }),
      ),
    healed: (broken) => withState(broken, { clusterTimeMs: clusterMs + 24 * hourMs }),
    agoMs: 60_000,
    what: /^journals reach less far back than they should/,
    doing: /named snapshots stay$/,
    advice: /^add a brick/,
  },
  {
    code: "brick_down",
    broken: (well) => downFor(without(well, 3), 90_000),
    agoMs: 90_000,
    what: /^brick 3 is down$/,
    doing:
      /if it stays down for another 28 min, its copies are rebuilt on other bricks \(END waits 30 min for a silent brick\)$/,
    advice:
      /start it again, by .*`endisk brick --data DIR`; .* come back: `endisk brick remove 3 --lost`$/,
  },
  {
    code: "brick_down",
    broken: (well) => withBrick(downFor(without(well, 3), 30_000), 3, { status: "draining" }),
    agoMs: 30_000,
    what: /^brick 3 is down while it is being drained$/,
    doing: /^all its data has its copies on other bricks$/,
    advice: /^`endisk brick remove 3`$/,
  },
  {
    code: "brick_failed",
    broken: (well) =>
      noted(
        moving(without(well, 3), { status: "failed", reachable: false, voter: false }),
        "brick_failed",
        "brick 3",
        60_000,
      ),
    healed: (broken) => withBrick(broken, 3, { status: "removed" }),
    agoMs: 60_000,
    what: /^brick 3 counts as lost for good$/,
    doing: /: 1MiB of 4MiB \(25 %\), 64KiB\/s, about 48 s left$/,
    advice: /^wait; when it is done, `endisk brick remove 3`/,
  },
  {
    code: "brick_failed",
    broken: (well) =>
      withBrick(without(well, 3), 3, { status: "failed", reachable: false, voter: false }),
    what: /^brick 3 counts as lost for good$/,
    doing: /^all its data has its copies on other bricks$/,
    advice: /^`endisk brick remove 3`/,
  },
  {
    code: "brick_removed",
    broken: (well) =>
      moving(without(well, 3), { status: "removed", reachable: false, voter: false }),
    healed: (broken) => withBrick(broken, 3, { moving: false }),
    what: /^brick 3 was removed, and not all of its copies are rebuilt yet$/,
    doing: /: 1MiB of 4MiB/,
    advice: /^wait$/,
  },
  {
    code: "brick_draining",
    severity: "info",
    broken: (well) => noted(moving(well, { status: "draining" }), "brick_draining", "brick 3", 5),
    agoMs: 5,
    what: /^brick 3 is being drained$/,
    doing: /: 1MiB of 4MiB/,
    advice: /^wait, or `endisk brick drain 3 --cancel`$/,
  },
  {
    code: "brick_draining",
    severity: "info",
    broken: (well) => withBrick(well, 3, { status: "draining" }),
    what: /^brick 3 is drained$/,
    doing: /^all its data has its copies on other bricks$/,
    advice: /^`endisk brick remove 3`$/,
  },
  {
    code: "brick_joining",
    severity: "info",
    broken: (well) =>
      withBrick(without(well, 3), 3, { status: "joining", reachable: false, voter: false }),
    what: /joined, but has not contacted the cluster yet/,
    doing: /no data is placed there/,
    advice: /10\.0\.0\.3:1/,
  },
  {
    code: "brick_silent",
    broken: (well) => without(well, 3),
    what: /^brick 3 does not answer$/,
    doing: /declared down/,
    advice: /network/,
  },
  {
    code: "brick_full",
    broken: (well) => noted(withBrick(well, 2, { full: true }), "brick_full", "brick 2", 7000),
    agoMs: 7000,
    what: /^brick 2 is full: 10B used/,
    doing: /^it takes no new data$/,
    advice: /add a brick/,
  },
  {
    code: "brick_full",
    broken: (well) =>
      noted(withStats(well, 2, { fileSystemFull: true }), "brick_full", "brick 2", 7000),
    agoMs: 7000,
    what: /^the file system of brick 2 is full/,
    doing: /within the space that it has/,
    advice: /takes new data again$/,
  },
  {
    code: "chunks_damaged",
    broken: (well) =>
      noted(
        withStats(well, 2, { corruptChunks: 2, chunksInDoubt: true }),
        "damage_found",
        "brick 2",
        11,
      ),
    agoMs: 11,
    what: /^brick 2 has found 2 damaged chunks/,
    doing: /damaged data is never served/,
    advice: /disk/,
  },
  {
    code: "log_damaged",
    broken: (well) => withStats(well, 2, { damagedRanges: 1, hasUnhealedDamage: true }),
    what: /^the log of brick 2 is damaged in 1 place$/,
    doing: /map records are restored from other bricks/,
    advice: /disk/,
  },
  {
    code: "log_damaged",
    broken: (well) => withStats(well, 1, { logLoss: true }),
    what: /^the log of brick 1 is damaged at its end$/,
    doing: /map records are restored from other bricks/,
    advice: /disk/,
  },
  {
    code: "damage_unhealed",
    broken: (well) => withStats(well, 2, { hasUnhealedDamage: true }),
    what: /^brick 2 has damage that is not healed yet/,
    doing: /fetches what it lacks/,
    advice: /disk/,
  },
  {
    code: "older_copy",
    broken: (well) =>
      noted(
        withBrick(well, 2, { rolledBack: { boot: 1, isRefilled: false } }),
        "brick_rolled_back",
        "brick 2",
        5,
      ),
    agoMs: 5,
    what: /^brick 2 was started from an older copy of its folder/,
    doing: /fetches what it lacks/,
    advice: /^keep all bricks running/,
  },
  {
    code: "clone_refused",
    severity: "info",
    broken: (well) => noted(well, "clone_refused", "brick 2", 5),
    agoMs: 5,
    what: /^clone_refused$/,
    doing: /the copy has stopped/,
    advice: /^delete the copied folder/,
  },
  {
    code: "key_missing",
    broken: (well) =>
      noted(withStats(well, 2, { keysLacking: ["disk0", "disk1"] }), "key_missing", "brick 2", 7),
    agoMs: 7,
    what: /^brick 2 does not have the key of volume disk0, volume disk1$/,
    doing: /other bricks serve/,
    advice: /^leave the other bricks running/,
  },
  {
    code: "builds_differ",
    broken: (well) => withStats(well, 2, { build: "0.9" }),
    what: /^brick 2 runs build 0\.9, but another brick runs 1\.0$/,
    doing: /work together/,
    advice: /upgrade/,
  },
  {
    code: "clocks_differ",
    broken: (well) => withStats(well, 2, { wallMs: wallMs - clockDifferenceMsMax - 1 }),
    healed: (broken) => withStats(broken, 2, { wallMs: wallMs - clockDifferenceMsMax }),
    what: /^the clock of brick 2 is 10 s off/,
    doing: /data is safe/,
    advice: /NTP/,
  },
  {
    code: "quorum_thin",
    // The brick was removed long ago, but is still recorded as a voter.
    broken: (well) =>
      withBrick(without(well, 3), 3, { status: "removed", reachable: false, downSinceMs: 0 }),
    healed: (broken) => withBrick(broken, 3, { voter: false }),
    what: /^1 of 3 voters is down \(brick 3\)/,
    doing: /replaced only when/,
    advice: /^start brick 3 again$/,
  },
  {
    code: "single_voter",
    severity: "info",
    broken: (well) => withBrick(withBrick(well, 2, { voter: false }), 3, { voter: false }),
    what: /^brick 1 is the only voter of the control plane/,
    doing: /three voters/,
    advice: /^add a brick, or a witness/,
  },
  {
    code: "command_skipped",
    broken: (well) => noted(well, "command_skipped", "cluster", 50),
    healed: (broken) =>
      withState(broken, { clusterTimeMs: broken.state.clusterTimeMs + 24 * hourMs }),
    agoMs: 50,
    what: /^command_skipped$/,
    doing: /every brick skipped it, .* no data is lost/,
    advice: /^repeat the command/,
  },
  {
    code: "shards_unavailable",
    severity: "critical",
    // The shard's last replica was on a removed brick. No volume uses the shard.
    broken: (well) =>
      withShards(withBrick(well, 3, { status: "removed", reachable: false, voter: false }), {
        members: [3],
        shortSinceMs: clusterMs - 40,
      }),
    agoMs: 40,
    what: /^1 of 4 map shards is unavailable/,
    doing: /BUSY/,
    advice: /^wait briefly/,
  },
  {
    code: "shards_unled",
    broken: (well) => withShards(well, { primaryBoot: 0 }),
    what: /^1 of 4 map shards is without a primary$/,
    doing: /takes over/,
    advice: /^wait; if it persists/,
  },
  {
    code: "shards_degraded",
    broken: (well) =>
      withShards(well, { members: [1], candidates: [3], shortSinceMs: clusterMs - 20_000 }),
    agoMs: 20_000,
    what: /^1 of 4 map shards is short of replicas: fewer than 2/,
    doing: /older map records are copied to it in 40 s/,
    advice: /^keep all bricks running/,
  },
  {
    code: "shards_degraded",
    broken: (well) =>
      withShards(well, { members: [1], candidates: [3], transfer: true, shortSinceMs: 1 }),
    what: /short of replicas/,
    doing: /^1 map shard is being copied/,
    advice: /another failure/,
  },
  {
    code: "replicas_damaged",
    broken: (well) => noted(withShards(well, { damaged: [2] }), "replica_damaged", "brick 2", 99),
    agoMs: 99,
    what: /^1 map shard with a damaged replica, on brick 2$/,
    doing: /intact replicas lead/,
    advice: /keep the other bricks running/,
  },
  {
    code: "too_few_bricks",
    broken: (well) =>
      withState(well, {
        volumes: { disk0: { ...well.state.volumes.disk0!, copies: 4 } },
      }),
    what: /^volume disk0 keeps 4 copies, but only bricks 1, 2, 3 can hold them$/,
    doing: /as there are bricks/,
    advice: /^add 1 brick$/,
  },
  {
    code: "copies_missing",
    broken: (well) => withStats(well, 1, { repairStuck: 3 }),
    what: /^3 extents of volumes short of copies/,
    doing: /tries again/,
    advice: /start the bricks that are down, or add a brick/,
  },
  {
    code: "copies_missing",
    broken: (well) =>
      withStats(well, 1, { moves: [{ brick: 0, doneBytes: 2 ** 20, leftBytes: 2 ** 20 }] }),
    what: /^1MiB of copies are missing$/,
    doing: /: 1MiB of 2MiB \(50 %\)$/,
    advice: /^wait$/,
  },
  {
    code: "garbage_stuck",
    broken: (well) =>
      withState(well, {
        gcEpoch: 5,
        gc: { marked: 4, begunMs: clusterMs - gcStuckAfterMs, steady: {} },
      }),
    healed: (broken) => withState(broken, { gc: { marked: 5, begunMs: 1, steady: {} } }),
    agoMs: gcStuckAfterMs,
    what: /stuck after epoch 4: a map shard has not finished marking$/,
    doing: /keeps its space/,
    advice: /needs every brick/,
  },
  {
    code: "space_low",
    broken: (well) =>
      [1, 2, 3].reduce((f, n) => withStats(f, n, { usedBytes: 91, freeBytes: 16 }), well),
    healed: (broken) => withStats(broken, 3, { usedBytes: 0, freeBytes: 107 }),
    what: /^the cluster is 85 % full: 48B free$/,
    doing: /slows sustained writes$/,
    advice: /add a brick/,
  },
  {
    code: "space_exhausted",
    severity: "critical",
    // Only brick 3 has free space, so there is no brick for the second copy.
    broken: (well) => [1, 2].reduce((f, n) => withBrick(f, n, { full: true }), well),
    healed: (broken) => withBrick(broken, 2, { full: false }),
    what: /^the cluster is full: writes of new data are refused$/,
    doing: /^reads and trims go on/,
    advice: /add a brick/,
  },
  {
    code: "writes_throttled",
    severity: "info",
    broken: (well) => withBrick(well, 2, { pressure: { ...noPressure, throttled: true } }),
    what: /^writes are slowed on brick 2: /,
    doing: /12B are reclaimable$/,
    advice: /more free space/,
  },
  {
    code: "volume_nearly_full",
    severity: "info",
    broken: (well) => withStats(well, 1, { mapped: [[1, 0.91 * 2 ** 30]] }),
    healed: (broken) => withStats(broken, 1, { mapped: [[1, 0.89 * 2 ** 30]] }),
    what: /^volume disk0 is 91 % written$/,
    doing: /up to its size/,
    advice: /endisk volume resize disk0/,
  },
];

test("a healthy cluster has no problems", () => {
  assert.deepEqual(problemsOf(healthyInput()), []);
  assert.equal(healthText([], wallMs), "health  OK");
});

for (const { code, severity = "warning", broken, healed, agoMs, what, doing, advice } of cases) {
  test(`${code} is reported with advice, and clears: ${what.source}`, () => {
    const facts = broken(healthyInput());
    const found = problemsOf(facts).filter((problem) => problem.code === code);
    assert.equal(found.length, 1, JSON.stringify(problemsOf(facts)));
    const problem = found[0]!;
    assert.equal(problem.severity, severity);
    assert.match(problem.what, what);
    assert.match(problem.doing, doing);
    assert.match(problem.advice, advice);
    if (agoMs !== undefined) assert.equal(problem.since, new Date(wallMs - agoMs).toISOString());
    const well = healed === undefined ? healthyInput() : healed(facts);
    assert.deepEqual(
      problemsOf(well).filter((problem) => problem.code === code),
      [],
    );
  });
}

test("a brick that is down causes a stalled backup run, which causes an overdue backup", () => {
  const old = stuckRun(backedUpAgo(healthyInput(), 3 * hourMs), "access denied");
  const [stuck, ...others] = problemsOf(old);
  assert.deepEqual([stuck!.code, others], ["backup_stuck", []]);
  assert.deepEqual(
    stuck!.effects.map(({ code }) => code),
    ["backup_old"],
  );
  const [future] = problemsOf(backedUpAgo(healthyInput(), -100 * hourMs));
  assert.equal(future?.code, "backup_old", "a date in the future does not hide an overdue backup");
  const down = problemsOf(downFor(stuckRun(without(healthyInput(), 3), "", 3), hourMs));
  const effects = down.flatMap((problem) => problem.effects);
  assert.match(effects.find(({ code }) => code === "backup_stuck")!.what, /brick 3, which alone/);
});

test("problems are sorted worst first, and info-level ones leave the cluster healthy", () => {
  const draining = withBrick(healthyInput(), 3, { status: "draining" });
  assert.ok(isHealthy(problemsOf(draining)));
  assert.match(healthText(problemsOf(draining), wallMs), /^health {2}OK\n\n {2}note: brick 3/);
  const worse = withShards(withStats(draining, 1, { build: "0.9" }), { damaged: [1, 2] });
  const severities = problemsOf(worse).map(({ severity }) => severity);
  assert.deepEqual(severities, ["critical", "warning", "info"]);
  assert.equal(isHealthy(problemsOf(worse)), false);
});

test("a problem's start is reported in wall-clock time, even across a cluster shutdown", () => {
  // The brick went down a day ago by wall time; the cluster was off for most of it.
  const facts = downFor(healthyInput(), 5000);
  const draft = { severity: "warning", kind: "brick_down", subject: "brick 3", text: "x" } as const;
  const stamp = { clusterMs: clusterMs - 5000, wallMs: wallMs - 24 * hourMs };
  const events = withEvents(emptyEventLog, [draft], stamp);
  const down = problemsOf({ ...facts, events }).find(({ code }) => code === "brick_down")!;
  assert.equal(down.since, new Date(wallMs - 24 * hourMs).toISOString());
  assert.match(
    healthText([down], wallMs),
    /^health {2}1 problem\n\n {2}warning: brick 3 is down, since 2026-\S+ \S+Z \(for 1 d\)\n {4}so: /,
  );
});
