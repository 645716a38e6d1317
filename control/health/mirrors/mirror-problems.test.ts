import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type MirrorRecord,
  type MirrorSettings,
  mirrorSettingsDefault,
  voidBookmark,
} from "../../../brick/cluster/records/mirrors.ts";
import { type MirrorReport, newLinkCounts } from "../../../brick/mirror/mirror-report.ts";
import { MiB } from "../../../brick/sizes.ts";
import { mirror as mirrorSchema } from "../../api/resources/mirror-resources.ts";
import { mirrorEvents } from "../../state/mirrors/event-rules-mirrors.ts";
import { uuid } from "../../state/testing/test-cluster.ts";
import type { HealthInput } from "../health-input.ts";
import { jobsOf } from "../jobs.ts";
import { problemsOf } from "../problems.ts";
import { healthyInput, wallMs, withState, withStats } from "../testing/healthy-input.ts";
import { mirrorViews } from "./mirror-status.ts";

const member = { id: uuid(2), uuid: uuid(50), isRemoteSync: false, isCopied: true, bookmark: null };
const record: MirrorRecord = {
  ...{ id: uuid(1), name: "db", site: uuid(9), role: "primary", term: 1, isCreator: true },
  ...{ settings: mirrorSettingsDefault, members: [member], epoch: 1, revision: 1 },
  ...{ isProtected: false, isConsistent: true, recovery: null, snapshot: null },
  ...{ syncedMs: wallMs - 30_000, session: [0, 0], task: null, isSplitBrain: false },
};
const report: MirrorReport = {
  ...{ id: record.id, isConnected: true, fault: "", lagMs: 20, resync: null, queuedBytes: 0 },
  link: newLinkCounts(),
};
const secondary = { role: "secondary", isCreator: false } as const;
const inMode = (mode: MirrorSettings["mode"]) => ({ settings: { ...mirrorSettingsDefault, mode } });

/** A cluster with one mirror. Brick 2 serves it, and reports on it if `reported` is given. */
function withMirror(change: Partial<MirrorRecord>, reported?: Partial<MirrorReport>): HealthInput {
  const facts = withState(healthyInput(), {
    sites: { [record.site]: { name: "oslo" } as never },
    mirrors: { [record.id]: { ...record, ...change } },
    attachments: { [member.uuid]: { brick: 2, epoch: 1 } as never },
  });
  return reported ? withStats(facts, 2, { mirrors: [{ ...report, ...reported }] }) : facts;
}

const viewOf = (facts: HealthInput) => mirrorSchema.parse(mirrorViews(facts)[0]);
const mirrorProblemsOf = (facts: HealthInput) =>
  problemsOf(facts).filter(({ code }) => code.startsWith("mirror_"));
const codesOf = (facts: HealthInput) =>
  mirrorProblemsOf(facts).map(({ code, effects }) => [code, ...effects.map(({ code }) => code)]);

test("each condition of a mirror has its state and its problem", () => {
  const lossy = { link: { ...newLinkCounts(), lossShare: 0.4 } };
  const fec = { ...inMode("network-sync"), isProtected: true };
  const withLoss = (isPartial: boolean) => {
    const facts = withMirror(secondary);
    const loss = { chunks: 1, branches: [], isPartial, sinceMs: wallMs };
    const shard = facts.state.volumes.disk0!.shards[0]!;
    return withState(facts, { lossChecks: { round: 1, shards: { [shard]: { round: 1, loss } } } });
  };
  const cases: [HealthInput, state: string, code?: string][] = [
    [withMirror({}, {}), "ok"],
    [withMirror(secondary), "ok"],
    [withLoss(false), "ok"],
    [withLoss(true), "damaged"],
    [withMirror(fec, {}), "ok"],
    [withMirror({ ...fec, syncedMs: wallMs - 700_000 }), "ok"],
    [withMirror({ members: [{ ...member, bookmark: voidBookmark }] }, {}), "resyncing"],
    [withMirror({ ...secondary, ...inMode("remote-sync") }, {}), "ok"],
    [withMirror({}, { lagMs: 660_000 }), "ok"],
    [withMirror({}, { lagMs: 661_000 }), "behind", "mirror_behind"],
    [withMirror(inMode("local-sync"), { lagMs: 61_000 }), "behind", "mirror_behind"],
    [withMirror({ ...secondary, syncedMs: wallMs - 700_000 }), "behind", "mirror_behind"],
    [withMirror(inMode("remote-sync"), {}), "unprotected", "mirror_unprotected"],
    [withMirror({}, { fault: "oslo is full" }), "failing", "mirror_failing"],
    [withMirror(fec, lossy), "ok", "mirror_packet_loss"],
    [withMirror({ role: "fenced", isSplitBrain: true }), "split brain", "mirror_split_brain"],
    [withMirror({ role: "fenced" }), "fenced", "mirror_stopped"],
    [withMirror({ role: "secondary" }), "no primary", "mirror_stopped"],
    [withMirror({ role: "secondary", term: 2 }), "ok"],
    [withMirror({ ...secondary, task: "failover" }), "failing over", "mirror_pending"],
    [withMirror({ members: [{ ...member, isCopied: false }] }), "first copy", "mirror_first_copy"],
  ];
  for (const [at, [facts, state, code]] of cases.entries()) {
    assert.deepEqual([at, viewOf(facts).state, codesOf(facts)], [at, state, code ? [[code]] : []]);
  }
});

test("the lag comes from the serving brick alone, else from the record, and is never negative", () => {
  assert.equal(viewOf(withMirror({}, { lagMs: 0 })).lagSeconds, 0);
  assert.equal(viewOf(withStats(withMirror({}), 1, { mirrors: [report] })).lagSeconds, 30);
  assert.equal(viewOf(withMirror({ syncedMs: wallMs + 5000 })).lagSeconds, 0);
  const late = { ...withMirror({}, { lagMs: 20 }), wallMs: wallMs + 1500 };
  assert.equal(Date.parse(viewOf(late).syncedAt!), wallMs - 20, "a slow poll promises no more");
  assert.equal(viewOf(withMirror({ syncedMs: 0 })).lagSeconds, undefined);
});

test("only a protected primary promises that a failover loses nothing", () => {
  const atRisk = (change: Partial<MirrorRecord>) =>
    viewOf(withMirror({ ...inMode("remote-sync"), ...change })).atRisk;
  assert.equal(atRisk({ isProtected: true }), "no answered write");
  assert.equal(
    atRisk({ isProtected: true, ...inMode("network-sync") }),
    "almost no answered write",
  );
  assert.equal(atRisk({}), "the writes of the last 30 s");
  assert.equal(atRisk({ isProtected: true, ...secondary }), "at most the writes of the last 30 s");
  assert.match(atRisk({ syncedMs: 0 }), /^everything/);
});

test("a lost link is one problem, also with a thousand mirrors", () => {
  const all = Array.from({ length: 1000 }, (_, at) => {
    return { ...record, ...inMode("remote-sync"), id: uuid(100 + at), name: `m${at}` };
  });
  const mirrors = Object.fromEntries(all.map((mirror) => [mirror.id, mirror]));
  const reports = all.map(({ id }) => ({ ...report, id, fault: "no answer", lagMs: 90_000 }));
  const facts = withStats(withState(withMirror({}), { mirrors }), 2, { mirrors: reports });
  assert.deepEqual(codesOf(facts), [["mirror_failing", "mirror_unprotected", "mirror_behind"]]);
  assert.match(mirrorProblemsOf(facts)[0]!.what, /no answer; likewise m1, .* and 994 more$/);
});

test("a small UDP buffer is a problem only with FEC, at an open port", () => {
  const codes = (mode: MirrorSettings["mode"], siteBufferBytes: number) =>
    codesOf(withStats(withMirror(inMode(mode)), 1, { siteBufferBytes }));
  assert.deepEqual(codes("local-sync+fec", MiB), [["mirror_buffer_small"]]);
  assert.deepEqual(codes("local-sync+fec", 4 * MiB), []);
  assert.deepEqual(codes("local-sync+fec", 0), []);
  assert.deepEqual(codes("local-sync", MiB), []);
});

test("a resync is a job with its rate and time left", () => {
  const resync = { doneBytes: 10 * MiB, totalBytes: 40 * MiB, elapsedMs: 5000 };
  assert.deepEqual(jobsOf(withMirror({}, { resync })), [
    {
      ...{ kind: "resync", state: "running", what: "resyncing mirror db to site oslo" },
      ...{ doneBytes: 10 * MiB, totalBytes: 40 * MiB, bytesPerSecond: 2 * MiB, leftSeconds: 15 },
    },
  ]);
});

test("changes of role and protection are events, and resyncs and bookmarks are not", () => {
  const events = (before: Partial<MirrorRecord>, after: Partial<MirrorRecord>) =>
    mirrorEvents(withMirror(before).state, withMirror(after).state).map(
      ({ kind, severity }) => `${severity} ${kind}`,
    );
  const members = [{ ...member, bookmark: { branch: 1, generation: 5, sizeBytes: MiB } }];
  assert.deepEqual(events({}, { members, syncedMs: wallMs, isConsistent: false }), []);
  const sync = inMode("remote-sync");
  assert.deepEqual(events({ ...sync, isProtected: true }, sync), ["warning mirror_unprotected"]);
  assert.deepEqual(events({}, sync), ["info mirror_changed"]);
  const forced = { ...secondary, task: "forcedFailover" } as const;
  assert.deepEqual(events(forced, { term: 2 }), ["warning mirror_role_changed"]);
  assert.deepEqual(events({}, { isSplitBrain: true }), ["critical mirror_split_brain"]);
});
