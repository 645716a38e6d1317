import { backupIdStart } from "../../../brick/backup/backup-record.ts";
import type { BrickRecord, ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { mirrorSettingsDefault } from "../../../brick/cluster/records/mirrors.ts";
import { secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { noPressure } from "../../../brick/cluster/space/brick-space.ts";
import { newLinkCounts } from "../../../brick/mirror/mirror-report.ts";
import { MiB } from "../../../brick/sizes.ts";
import { noCounts } from "../../../brick/upkeep/rewrite/code-counts.ts";
import { codeGoal } from "../../../brick/upkeep/rewrite/code-goal.ts";
import type { BrickStats } from "../../node/brick-stats.ts";
import { withEvents } from "../../state/events.ts";
import { withLayout } from "../../state/testing/machine-layout.ts";
import type { HealthInput } from "../health-input.ts";
import type { ProblemCode } from "../problem-codes.ts";
import {
  clusterMs,
  downFor,
  growingDays,
  hourMs,
  moving,
  noted,
  wallMs,
  withBrick,
  without,
  withShards,
  withState,
  withStats,
} from "./healthy-input.ts";
import {
  certificateOf,
  ids,
  mirrored,
  withMirror,
  withRepository,
  withVolume,
} from "./planted-cluster.ts";

/** How to plant each problem in `furnishedInput`, and exactly which resources must then show it. */

type Plant = (facts: HealthInput) => HealthInput;

const steps =
  (...plants: Plant[]): Plant =>
  (facts) =>
    plants.reduce((it, plant) => plant(it), facts);
const state =
  (change: Partial<ClusterState>): Plant =>
  (facts) =>
    withState(facts, change);
const brick =
  (number: number, change: Partial<BrickRecord>): Plant =>
  (facts) =>
    withBrick(facts, number, change);
const report =
  (change: Partial<BrickStats>, number = 2): Plant =>
  (facts) =>
    withStats(facts, number, change);
const health =
  (number: number, change: Partial<BrickRecord["health"]>): Plant =>
  (facts) =>
    withBrick(facts, number, { health: { ...facts.state.bricks[number]!.health, ...change } });
const secret = (change: object) => state({ secret: { ...secretOf({}), ...change } });
const layout =
  (machines: string, racks = ""): Plant =>
  (facts) => ({ ...facts, state: withLayout(facts.state, machines, racks) });
const quota =
  (usedBytes: number): Plant =>
  (facts) =>
    withState(facts, {
      projects: { lab: { ...facts.state.projects.lab!, usedBytesMax: 100, usedBytes } },
    });
const restore =
  (change: object): Plant =>
  (facts) => {
    const from = { repository: ids.repository, digest: "5c", backup: "5c", branch: 9 };
    const record = { ...from, sizeBytes: MiB, doneBytes: 0, fault: "", ...change };
    return withVolume(facts, "other", { restore: record as never });
  };
const trouble = (kind: BrickStats["storeTroubles"][number]["kind"]) =>
  report({ storeTroubles: [{ repository: ids.repository, kind, text: "it is in trouble" }] });
const down: Plant = (facts) => downFor(without(facts, 3), 90_000);
const lost =
  (status: "failed" | "removed"): Plant =>
  (facts) =>
    moving(without(facts, 3), { status, reachable: false, voter: false });
const fourthBrick: Plant = (facts) => {
  const added = { ...facts.state.bricks[3]!, number: 4, voter: false };
  const stats = new Map(facts.stats).set(4, facts.stats.get(3)!);
  return { ...withState(facts, { bricks: { ...facts.state.bricks, 4: added } }), stats };
};
const coldData: Plant = (facts) => {
  const coded = withVolume(facts, "disk0", { dataFragments: 2 });
  const counts = { ...noCounts(), branch: 1, dataBytes: MiB, waitingBytes: MiB, dueBytes: MiB };
  const scanned = { goal: codeGoal(coded.state).fingerprint, shards: [0, 1, 2, 3] };
  return withStats(coded, 1, { coding: { ...scanned, bytesPerSecond: 0, branches: [counts] } });
};

const nearlyFull = steps(
  ...[1, 2, 3].map((at) => brick(at, { capacityBytes: 100, usedBytes: 80 })),
);
const shortened = state({ journalSpaceFreed: { atMs: clusterMs, epoch: 2, markedMs: 0 } });
const disk = { device: "/dev/sda", model: "", why: "it says so" };
const lostBytes = { bytes: 512, ranges: [[0, 512] as const] };
const lostBranch = {
  branch: 1,
  present: lostBytes,
  past: lostBytes,
  generations: [1],
  isInJournal: false,
};
const loss = { chunks: 1, branches: [lostBranch], isPartial: false, sinceMs: wallMs };
const withFec = {
  settings: { ...mirrorSettingsDefault, mode: "network-sync" },
  isProtected: true,
} as const;
const ofDisk0 = { repository: ids.repository, sinceMs: wallMs, fault: "access denied" };

const volumes = "volume disk0, volume other, deleted volume gone";
const mirror = "volume disk0, mirror db, site oslo";
const groupNames = Array.from({ length: 65 }, (_, at) => `part${at}`);
const backedUp = "volume disk0, backups of disk0, backup schedule";
const repository =
  "repository offsite, backup of disk0, backup of other, backups of disk0, backups of other, backup schedule";

/** `no_leader` is planted by a brick without a lease. */
export const plantedProblems: Record<ProblemCode, readonly [Plant, resources: string]> = {
  no_leader: [steps(), "brick 1, brick 2, brick 3, volume disk0, volume other"],
  data_lost: [
    state({ lossChecks: { round: 0, shards: { 0: { round: 0, loss } } } }),
    "volume disk0, snapshot noon",
  ],
  data_unreachable: [
    steps(down, report({ singleHolders: [3] }), (facts) =>
      withVolume(facts, "other", { copies: 1 }),
    ),
    "volume other",
  ],
  data_in_doubt: [state({ lossChecks: { round: 1, shards: {} } }), volumes],
  brick_down: [down, `brick 3, ${volumes}`],
  brick_failed: [lost("failed"), `brick 3, ${volumes}`],
  brick_removed: [lost("removed"), `brick 3, ${volumes}`],
  brick_draining: [brick(3, { status: "draining" }), "brick 3"],
  brick_joining: [brick(3, { status: "joining", reachable: false, voter: false }), "brick 3"],
  brick_silent: [(facts) => without(facts, 3), "brick 3"],
  brick_starved: [health(2, { isStarved: true }), "brick 2"],
  memory_small: [report({ memoryBytes: 320 * MiB, residentBytes: 400 * MiB }), "brick 2"],
  brick_behind: [report({ unleasedMs: 9000 }), "brick 2"],
  commands_stalled: [report({ stalledVolumes: [ids.other] }), "volume other"],
  link_broken: [health(1, { brokenLinks: [2] }), "brick 1, brick 2"],
  network_faulty: [brick(3, { impairment: "mtu" }), "brick 3"],
  address_unreachable: [
    steps(...[1, 2].map((at) => health(at, { closedPorts: [{ peer: 3, port: "api" }] }))),
    "brick 3",
  ],
  brick_full: [brick(2, { full: true }), "brick 2"],
  capacity_reduced: [report({ lackingBytes: 5 }), "brick 2"],
  disk_hung: [brick(3, { impairment: "hung" }), "brick 3"],
  disk_slow: [brick(3, { impairment: "slow" }), "brick 3"],
  classes_mixed: [
    steps(brick(1, { deviceClass: "ssd" }), brick(2, { deviceClass: "hdd" })),
    "brick 2",
  ],
  disk_failing: [report({ disks: [{ ...disk, health: "failing" } as never] }), "brick 2"],
  disk_worn: [report({ disks: [{ ...disk, wearPercent: 95 } as never] }), "brick 2"],
  chunks_damaged: [report({ corruptChunks: 1, chunksInDoubt: true }), "brick 2"],
  chunks_differ: [report({ disagreeingBricks: [1, 2] }), "brick 1, brick 2"],
  damage_unhealed: [report({ hasUnhealedDamage: true }), "brick 2"],
  log_damaged: [report({ logLoss: true }), "brick 2"],
  older_copy: [brick(2, { rolledBack: { boot: 1, isRefilled: false } }), "brick 2"],
  clone_refused: [(facts) => noted(facts, "clone_refused", "brick 2", 5), "brick 2"],
  damage_healed: [report({ corruptChunks: 1, healedChunks: 1 }), "brick 2"],
  key_missing: [report({ keysLacking: ["other"] }), "brick 2, volume other"],
  rotation_unfinished: [secret({ unconfirmed: [2] }), ""],
  secret_missing: [secret({ leftOut: [3] }), "brick 3"],
  keys_with_data: [report({ keysFault: "EROFS" }), "brick 2"],
  recovery_key_unseen: [
    steps(
      (facts) => withVolume(facts, "disk0", { keyDomain: 1 }),
      ...[1, 2, 3].map((number) => report({ isRecoveryKeyUnseen: true }, number)),
    ),
    "",
  ],
  secret_exposed: [secret({ exposedBy: [4] }), ""],
  builds_differ: [report({ build: "0.9" }), "brick 2"],
  build_incompatible: [
    report({ installed: { build: "9", levels: { oldest: 9, newest: 9 } } }),
    "brick 2",
  ],
  states_differ: [report({ stateHashes: [{ entryCount: 1, hash: "other" }] }), "brick 2"],
  clocks_differ: [report({ wallMs: wallMs - 60_000 }), "brick 2"],
  quorum_thin: [brick(3, { status: "joining", reachable: false }), `brick 3, ${volumes}`],
  single_voter: [steps(brick(2, { voter: false }), brick(3, { voter: false })), "brick 1"],
  one_machine: [layout("aaa"), "brick 1, brick 2, brick 3"],
  domains_differ: [layout("abb", "xyz"), "brick 2, brick 3"],
  domain_decides: [layout("abb"), "brick 2, brick 3"],
  votes_together: [steps(fourthBrick, layout("abbc")), "brick 2, brick 3"],
  copies_together: [layout("aab"), `brick 1, brick 2, ${volumes}`],
  split_brain: [(facts) => noted(facts, "split_brain", "cluster", 5), ""],
  command_skipped: [(facts) => noted(facts, "command_skipped", "cluster", 5), ""],
  health_unknown: [
    state({ journalSpaceFreed: null as never }),
    `brick 1, brick 2, brick 3, ${volumes}, snapshot noon, snapshot schedule, journal of disk0, ${repository}, mirror db, site oslo, project lab, receiver ops, certificate`,
  ],
  shards_unavailable: [steps(down, (facts) => withShards(facts, { members: [3] })), "volume disk0"],
  shards_unled: [(facts) => withShards(facts, { primaryBoot: 0 }), "volume disk0"],
  shards_degraded: [(facts) => withShards(facts, { members: [1] }), "volume disk0"],
  replicas_damaged: [(facts) => withShards(facts, { damaged: [2] }), "brick 2, volume disk0"],
  too_few_bricks: [(facts) => withVolume(facts, "other", { copies: 4 }), "volume other"],
  copies_missing: [report({ repairShort: 3 }), volumes],
  copies_blocked: [
    steps(brick(3, { full: true }), report({ raiseBlockedBytes: MiB }), (facts) =>
      withVolume(facts, "other", { copiesMade: 1 }),
    ),
    "volume other",
  ],
  code_blocked: [steps(coldData, brick(3, { full: true })), "volume disk0"],
  garbage_stuck: [state({ gcEpoch: 5, gc: { marked: 4, begunMs: 1, steady: {} } }), ""],
  space_low: [steps(...[1, 2, 3].map((at) => report({ usedBytes: 91, freeBytes: 16 }, at))), ""],
  space_running_out: [report({ usedByDay: growingDays(10) }), ""],
  space_exhausted: [
    steps(brick(1, { full: true }), brick(2, { full: true })),
    "volume disk0, volume other",
  ],
  writes_throttled: [brick(2, { pressure: { ...noPressure, throttled: true } }), "brick 2"],
  volume_nearly_full: [report({ mapped: [[2, 2 ** 30]] }), "volume other"],
  protection_ended: [
    (facts) => {
      const [subject, text] = ["volume other", "volume other no longer has a journal"];
      const draft = { severity: "info", kind: "protection_ended", subject, text } as const;
      return { ...facts, events: withEvents(facts.events, [draft], { clusterMs, wallMs }) };
    },
    "volume other",
  ],
  protection_moved: [
    (facts) => withVolume(facts, "disk0", { formerName: "other" }),
    "volume other",
  ],
  host_fenced: [
    (facts) => {
      const session = { initiatorPort: "iqn.2026-11.example:host", volume: "other", lun: null };
      const orphans = [{ ...session, uuid: ids.other, isFenced: true as const }];
      return withState(withVolume(facts, "other", { open: true }), { orphans });
    },
    "volume other",
  ],
  quota_near: [quota(90), "project lab"],
  quota_reached: [quota(100), "volume disk0, project lab"],
  limit_near: [report({ sessions: { count: 80, max: 100 } }), "brick 2"],
  snapshot_late: [
    (facts) => withState(facts, { schedules: [{ ...facts.state.schedules[0]!, takenMs: 0 }] }),
    "volume disk0, snapshot schedule",
  ],
  group_split: [
    (facts) => {
      const [{ volumes }, labels] = [facts.state, { "schedule/group": "db" }];
      const group = groupNames.map((name, at) => {
        return [name, { ...volumes.other!, name, uuid: `${at}`.padStart(32, "e"), labels }];
      });
      const rule = { keep: { daily: 1 }, isProjectOwned: false, queue: {}, setMs: 0, begunMs: 0 };
      return withState(facts, {
        volumes: { ...volumes, ...Object.fromEntries(group) },
        selectorSchedules: [{ id: "db", selector: { label: "schedule/group=db" }, ...rule }],
      });
    },
    groupNames.map((name) => `volume ${name}`).join(", "),
  ],
  journals_short: [steps(shortened, nearlyFull), "journal of disk0"],
  journals_regrowing: [shortened, "journal of disk0"],
  repository_hanging: [trouble("hang"), repository],
  repository_altered: [trouble("damage"), repository],
  repository_unchecked: [(facts) => withRepository(facts, { tendedMs: 1 }), repository],
  restore_stuck: [restore({ fault: "access denied" }), "volume other"],
  restore_damaged: [restore({ damage: { ranges: lostBytes.ranges } }), "volume other"],
  backup_stuck: [
    state({
      backupRuns: {
        run: {
          ...{ id: "run", snapshot: ids.snapshot, uuids: [ids.disk0], ...ofDisk0 },
          ...{ scheduled: true, begunMs: wallMs, faultSinceMs: wallMs },
        },
      },
    }),
    `${backedUp}, repository offsite`,
  ],
  backup_failed: [state({ backupsGivenUp: [{ uuid: ids.disk0, ...ofDisk0 }] }), backedUp],
  backup_old: [
    (facts) => {
      const old = facts.state.backedUp.map((it) => ({ ...it, takenMs: wallMs - 3 * hourMs }));
      return withState(facts, { backedUp: old });
    },
    backedUp,
  ],
  backups_forked: [
    (facts) => {
      const fork = { foundMs: wallMs, firstSequence: 2 };
      return withState(facts, {
        backedUp: facts.state.backedUp.map((it) => (it.uuid === ids.disk0 ? { ...it, fork } : it)),
      });
    },
    backedUp,
  ],
  backup_skipped: [
    steps(
      (facts) =>
        withRepository(withVolume(facts, "disk0", { keyDomain: 1 }), { isEncrypted: false }),
      state({
        backupSchedules: [],
        selectorSchedules: [
          {
            ...{ id: "all", selector: {}, keep: { daily: 1 }, isProjectOwned: false, queue: {} },
            ...{ backup: { repository: ids.repository, everyMs: hourMs }, setMs: 0, begunMs: 0 },
          },
        ],
      }),
    ),
    `${backedUp}, repository offsite`,
  ],
  schedule_missing: [
    (facts) => withVolume(facts, "other", { labels: { "schedule/backups": "daily" } }),
    "volume other",
  ],
  backup_missing: [
    (facts) => withState(facts, { backedUp: facts.state.backedUp.slice(0, 1) }),
    "volume other",
  ],
  backups_damaged: [
    (facts) =>
      withRepository(facts, {
        damagedCount: 1,
        damagedIds: [backupIdStart(ids.snapshot, ids.disk0)],
      }),
    `${backedUp}, backup of disk0, repository offsite`,
  ],
  recovery_key_unconfirmed: [
    (facts) => withRepository(facts, { isConfirmed: false }),
    "repository offsite",
  ],
  mirror_split_brain: [(facts) => withMirror(facts, { isSplitBrain: true }), mirror],
  mirror_pending: [(facts) => withMirror(facts, { task: "demote" }), mirror],
  mirror_stopped: [(facts) => withMirror(facts, { role: "fenced" }), mirror],
  mirror_failing: [(facts) => withMirror(facts, {}, { fault: "oslo is full" }), mirror],
  mirror_packet_loss: [
    (facts) => withMirror(facts, withFec, { link: { ...newLinkCounts(), lossShare: 0.4 } }),
    mirror,
  ],
  mirror_unprotected: [(facts) => withMirror(facts, { ...withFec, isProtected: false }), mirror],
  mirror_behind: [(facts) => withMirror(facts, {}, { lagMs: hourMs }), mirror],
  mirror_names_differ: [
    (facts) => withMirror(facts, { members: [{ ...mirrored, nameThere: "disk9" }] }),
    mirror,
  ],
  mirror_last_copy: [
    (facts) =>
      withState(facts, {
        snapshots: [{ ...facts.state.snapshots[0]!, lostAtPrimary: [ids.other] }],
      }),
    "volume other",
  ],
  mirror_projects_differ: [
    (facts) => withMirror(facts, { role: "secondary", isCreator: false }),
    mirror,
  ],
  data_incomplete: [(facts) => withVolume(facts, "other", { isIncomplete: true }), "volume other"],
  mirror_first_copy: [
    (facts) => withMirror(facts, { members: [{ ...mirrored, isCopied: false }] }),
    mirror,
  ],
  mirror_buffer_small: [
    steps((facts) => withMirror(facts, withFec), report({ siteBufferBytes: 1 })),
    "brick 2",
  ],
  receiver_failing: [
    (facts) => {
      const failure = { sinceMs: wallMs, why: "it answered HTTP 500" };
      return withState(facts, { receivers: [{ ...facts.state.receivers![0]!, failure }] });
    },
    "receiver ops",
  ],
  certificate_names: [
    state({ certificate: certificateOf(["a.example"], Date.UTC(2099)) }),
    "certificate",
  ],
  certificate_ends: [state({ certificate: certificateOf(["a.example"], wallMs) }), "certificate"],
};
