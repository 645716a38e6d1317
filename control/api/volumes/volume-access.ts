import {
  type ClusterState,
  isReachable,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { leavesHostsToFlash } from "../../../brick/cluster/placement/flash.ts";
import { portalAddressOf } from "../../../brick/cluster/portal-address.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { targetNameOf } from "../../../brick/logical-unit/target-name.ts";
import { apply } from "../../state/cluster-machine.ts";
import { losesAccess } from "../../state/hosts/access-commands.ts";
import type { Admin } from "../admin/admin.ts";
import type { Step } from "../admin/one-change.ts";
import { Refusal } from "../admin/refusal.ts";
import type { AttachGrant } from "../attach-protocol.ts";
import type { Volume } from "../resources/cluster-resources.ts";
import { grantOwner, sealIvBytes, sealSecret } from "../secret-seal.ts";
import { type GivenChap, hostAddition } from "./chap-fields.ts";
import { checkUse } from "./volume-use.ts";

/**
 * A host that has lost its grant may still have commands in portals, in a gateway or on their way
 * to a shard, and they must not overwrite what the next host writes. So a grant ends like a
 * reservation under PREEMPT AND ABORT. The same Raft entry adds a notice to the volume's unit
 * record, by which the gateway refuses all commands that began earlier. The answer then waits until
 * every brick has drained those commands or has lost its lease. A gateway that has lost its lease
 * is fenced off at each shard before its successor reads or writes there.
 *
 * All of this follows from the cluster state, so any brick can wait for a fence that another began.
 */

/** The longest wait for a fence. A frozen brick loses its lease well before. */
const fenceMsMax = 10_000;

interface Allowance {
  readonly name: string;
  readonly to: string;
  readonly force: boolean;
  readonly lun?: number | null | undefined;
  readonly exclusive?: boolean | undefined;
  readonly readOnly?: boolean | undefined;
  readonly secret?: string | undefined;
  /** Adds the host with these credentials, in the same change. */
  readonly chap?: GivenChap | undefined;
  readonly note?: string | undefined;
  readonly hostProject?: string | undefined;
  readonly ifAccessVersion?: number | undefined;
}

export async function allowVolume(
  admin: Admin,
  { name, to, ...terms }: Allowance,
): Promise<Volume & { secret?: string | undefined }> {
  if (to === "everyone" || to === "loopback") {
    const [field] = Object.entries(terms).find(([, value]) => (value ?? false) !== false) ?? [];
    if (field !== undefined) throw new Refusal("invalid", `${field} needs a host, not ${to}`);
    if (to === "loopback") return admin.changeVolume({ type: "allowLoopback", name });
    return admin.changeVolume({ type: "openVolume", name, open: true });
  }
  const { uuid, access } = await admin.freshVolume(name);
  // Terms that are not named stay, or a new LUN would make a read-only grant writable.
  const old = own(access, to);
  const { exclusive = old?.exclusive, readOnly = old?.readOnly, note = old?.note } = terms;
  const { lun = old?.lun ?? null, hostProject, ifAccessVersion } = terms;
  const secret = terms.secret === undefined ? undefined : sealed(admin, uuid, to, terms.secret);
  const grant = { initiator: to, lun, exclusive, readOnly, secret, note, ifAccessVersion };
  const added = terms.chap && hostAddition(admin, to, terms.chap, hostProject);
  const allow = { type: "allowVolume", name: uuid, hostProject, ...grant } as const;
  const steps = added ? [added.step, allow] : [allow];
  if (!terms.force) await checkSessions(admin, uuid, steps);
  await admin.submitAll(steps);
  // Such a grant ends the host's earlier access. After the wait, every brick knows its secret, too.
  if (exclusive || readOnly || secret) await awaitFence(admin, uuid);
  return { ...(await admin.showVolume(uuid)), secret: added?.secret };
}

function sealed({ clusterSecret, deps }: Admin, uuid: string, host: string, secret: string) {
  const iv = deps.random(sealIvBytes);
  return sealSecret(clusterSecret, grantOwner(uuid, host), Buffer.from(secret), iv);
}

export async function denyVolume(
  admin: Admin,
  {
    name,
    to,
    force,
    ifAccessVersion,
  }: Pick<Allowance, "name" | "to" | "force" | "ifAccessVersion">,
): Promise<Volume> {
  if (to === "everyone" && ifAccessVersion !== undefined) {
    throw new Refusal("invalid", "ifAccessVersion needs a host, not everyone");
  }
  const { uuid } = await admin.freshVolume(name);
  const command =
    to === "everyone"
      ? ({ type: "openVolume", name: uuid, open: false } as const)
      : ({ type: "denyVolume", name: uuid, initiator: to, ifAccessVersion } as const);
  if (!force) await checkSessions(admin, uuid, [command]);
  if (to === "everyone") return admin.changeVolume(command);
  try {
    await admin.submit(command);
  } catch (error) {
    // An earlier call may have ended the grant, and its brick may have died before it answered.
    if (error instanceof Refusal && error.code === "not_found") await awaitFence(admin, uuid);
    throw error;
  }
  await awaitFence(admin, uuid);
  return admin.showVolume(uuid);
}

/** Ends all grants of a host, and removes it. A host that has only grants has no record. */
export async function removeHostWithGrants(admin: Admin, host: string, force: boolean) {
  const { volumes, initiators } = await admin.fresh();
  const denials = Object.values(volumes)
    .filter(({ access }) => access[host] !== undefined)
    .map(({ uuid }) => ({ type: "denyVolume", name: uuid, initiator: host }) as const);
  for (const denial of force ? [] : denials) await checkSessions(admin, denial.name, [denial]);
  const hasOnlyGrants = denials.length > 0 && initiators[host] === undefined;
  const removal = { type: "removeInitiator", name: host } as const;
  await admin.submitAll(hasOnlyGrants ? denials : [...denials, removal]);
  const advice = `deny it to ${host} again`;
  await Promise.all(denials.map(({ name }) => awaitFence(admin, name, advice)));
  return {};
}

/** Refuses a change that would take the volume from a host that is logged in. */
async function checkSessions(admin: Admin, uuid: string, steps: readonly Step[]): Promise<void> {
  const volume = admin.volume(uuid);
  const before = admin.node.control.state();
  const { state: after } = apply(before, admin.scoped({ type: "batch", steps } as const));
  const loses = (host: string) => losesAccess(before, after, uuid, host);
  // Most grants take nothing from anybody, and need not wait for bricks. "" is any unlisted host.
  if (!loses("") && !steps.some((step) => "initiator" in step && loses(step.initiator))) return;
  await checkUse(admin.node, "change the access to", volume, false, loses);
}

/** Waits until no command can take effect whose grant ended before this call. */
async function awaitFence(admin: Admin, uuid: string, advice = "repeat the call"): Promise<void> {
  // The leader may answer before this brick has the entry, and `settle` would await an older fence.
  const { name } = await admin.freshVolume(uuid);
  if (await admin.node.volumes.units.settle(uuid, fenceMsMax)) return;
  const message = `the access to volume ${name} is changed, but earlier commands may still be in flight; ${advice} before another host uses the volume`;
  throw new Refusal("unavailable", message);
}

/** What a host needs to log in to the volume. */
export function attachGrantOf(state: ClusterState, { name, wwn }: VolumeRecord): AttachGrant {
  const portals = Object.values(state.bricks)
    .filter(({ status, spare }) => !spare && !["draining", "failed", "removed"].includes(status))
    .map((brick) => ({
      brick: brick.number,
      machine: brick.machine?.id ?? brick.uuid,
      isUp: isReachable(brick),
      ...(leavesHostsToFlash(state, brick.number) && { isLastChoice: true }),
      portalAddress: portalAddressOf(brick, undefined),
      apiAddress: brick.apiAddress,
    }));
  return { target: targetNameOf(name), wwn, portals };
}
