import { isDeepStrictEqual } from "node:util";
import type { KeepRule } from "../../../brick/cluster/records/keep-rule.ts";
import type { Admin } from "../admin/admin.ts";
import type { Step } from "../admin/one-change.ts";
import { type GivenChap, hostAddition } from "./chap-fields.ts";
import { createVolume, type NewVolume, uuidTaken } from "./volume-changes.ts";

/** What a new volume gets in the same change that creates it. */
interface Equipment {
  readonly keep?: KeepRule | undefined;
  readonly hosts?: readonly string[] | undefined;
  readonly newHost?: string | undefined;
  readonly chap?: GivenChap | undefined;
}

/** Creates a volume with its snapshot schedule and its hosts, or nothing. */
export async function createEquippedVolume(
  admin: Admin,
  wanted: NewVolume,
  encrypt: boolean,
  { keep, hosts = [], newHost, chap }: Equipment,
) {
  const { uuid, project } = wanted;
  const added = newHost === undefined ? undefined : hostAddition(admin, newHost, chap, project);
  const allowed = newHost === undefined ? hosts : [...hosts, newHost];
  const after: Step[] = [
    ...(keep ? [{ type: "setSchedule", uuids: [uuid], keep } as const] : []),
    ...(added ? [added.step] : []),
    ...allowed.map(
      (initiator) => ({ type: "allowVolume", name: uuid, initiator, lun: null }) as const,
    ),
  ];
  const { volume, isRepeat } = await createVolume(admin, wanted, encrypt, { after });
  if (!isRepeat) return { ...volume, secret: added?.secret };
  const schedule = admin.state.schedules.find(({ uuids }) => uuids.includes(uuid));
  if (keep && !isDeepStrictEqual(keep, schedule?.keep)) {
    throw uuidTaken(volume, "its snapshot schedule differs");
  }
  const stranger = allowed.find((host) => admin.volume(uuid).access[host] === undefined);
  if (stranger !== undefined) throw uuidTaken(volume, `host ${stranger} may not use it`);
  return volume;
}
