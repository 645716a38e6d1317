import { z } from "zod";
import { journalRule, keepRule, snapshotVolumesMax } from "../state/snapshot-schema.ts";
import { clientId, snapshotName, volumeName } from "../state/values.ts";
import { type MemberCall, memberCall } from "./member-call.ts";
import { wallTime } from "./read-time.ts";

/** Calls of the command line about snapshots. */

const volumes = z.array(volumeName).min(1, "name at least one volume").max(snapshotVolumesMax);
const choice = z.object({ name: snapshotName, volume: z.literal("").or(volumeName) });
const past = z
  .object({ snapshot: z.literal("").or(snapshotName), atMs: wallTime })
  .refine(
    ({ snapshot, atMs }) => (snapshot === "") !== (atMs === 0),
    "name either a snapshot or a time",
  );
export const snapshotCalls = {
  SnapshotCreate: memberCall(
    z.object({ id: clientId, name: snapshotName, volumes }),
    ({ snapshots }, asked) => snapshots.create(asked.id, asked.name, asked.volumes),
  ),
  SnapshotList: memberCall(
    z.object({ volume: z.literal("").or(volumeName) }),
    ({ snapshots }, { volume }) => snapshots.list(volume),
  ),
  SnapshotDelete: memberCall(choice, ({ snapshots }, asked) => snapshots.delete(asked)),
  SnapshotLock: memberCall(z.object({ choice, untilMs: wallTime }), ({ snapshots }, asked) =>
    snapshots.lock(asked.choice, asked.untilMs),
  ),
  SnapshotDigests: memberCall(choice, ({ snapshots }, asked) => snapshots.digests(asked)),
  SnapshotSchedule: memberCall(
    z.object({ volumes, keep: keepRule.nullable() }),
    ({ snapshots }, asked) => snapshots.schedule(asked.volumes, asked.keep),
  ),
  VolumeClone: memberCall(
    z.object({ source: volumeName, name: volumeName, from: past, readOnly: z.boolean() }),
    ({ snapshots }, { source, name, from, readOnly }) =>
      snapshots.clone(source, name, from, readOnly),
  ),
  VolumeRollback: memberCall(
    z.object({ name: volumeName, to: past, force: z.boolean() }),
    ({ snapshots }, { name, to, force }) => snapshots.rollback(name, to, force),
  ),
  VolumeJournal: memberCall(
    z.object({ name: volumeName, rule: journalRule.nullable() }),
    ({ snapshots }, { name, rule }) => snapshots.journal(name, rule),
  ),
} as const satisfies Record<string, MemberCall>;
