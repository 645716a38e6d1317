import { isDeepStrictEqual } from "node:util";
import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn, uuids } from "../command-row.ts";
import { endsGrace, graceFrom, graceMs } from "../schedules/grace.ts";
import { begunMsWhenSet, calendarField } from "../schedules/schedules.ts";
import { keepRule } from "./snapshot-schema.ts";

export const scheduleCommands = {
  /**
   * Snapshots the volumes together on a schedule, which replaces their earlier schedules. A null
   * rule only removes those. Existing snapshots are kept.
   */
  setSchedule: addingCommand(setSchedule, {
    uuids,
    keep: keepRule.nullable(),
    calendar: calendarField,
    graceMs,
  }),
};
type CommandOf<Type> = CommandIn<typeof scheduleCommands, Type>;

/** Other volumes that shared a schedule with these volumes keep that schedule. */
function setSchedule(state: ClusterState, command: CommandOf<"setSchedule">): Applied {
  const { keep, calendar } = command;
  const uuids = [...new Set(command.uuids)].sort();
  const unknown = uuids.find((uuid) => volumeByUuid(state, uuid) === undefined);
  if (unknown !== undefined) {
    const message = `cannot set the schedule of volume ${unknown}: there is none`;
    return refuse(state, "unknown", message);
  }
  const old = state.schedules.filter((schedule) =>
    schedule.uuids.some((uuid) => uuids.includes(uuid)),
  );
  const [known] = old;
  const isSame =
    keep === null
      ? known === undefined
      : isDeepStrictEqual([known?.uuids, known?.keep, known?.calendar], [uuids, keep, calendar]);
  const nowMs = state.clusterTimeMs;
  if (isSame && !endsGrace(known, nowMs, command.graceMs)) {
    const what = keep === null ? "no schedule" : "this schedule already";
    return refuse(state, "no_change", `the volumes have ${what}`);
  }
  const others = withoutVolumes(state.schedules, uuids);
  if (keep === null) return done({ ...state, schedules: others });
  const earlier = isDeepStrictEqual(known?.uuids, uuids) ? known : undefined;
  const takenMs = begunMsWhenSet(
    state,
    calendar,
    earlier && { ...earlier, begunMs: earlier.takenMs },
  );
  const grace = graceFrom(nowMs, command.graceMs);
  const schedule = {
    uuids,
    keep,
    setMs: state.wallTimeMs,
    takenMs,
    ...grace,
    ...(calendar && { calendar }),
  };
  return done({ ...state, schedules: [...others, schedule] });
}

/** Removes these volumes from the records, and drops the records that become empty. */
export function withoutVolumes<Grouped extends { readonly uuids: readonly string[] }>(
  records: readonly Grouped[],
  uuids: readonly string[],
): readonly Grouped[] {
  if (!records.some((record) => record.uuids.some((uuid) => uuids.includes(uuid)))) {
    return records;
  }
  return records.flatMap((record) => {
    const left = record.uuids.filter((uuid) => !uuids.includes(uuid));
    return left.length === 0 ? [] : [{ ...record, uuids: left }];
  });
}
