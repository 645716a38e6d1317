import { setTimeout as sleep } from "node:timers/promises";
import { isLoopback, parseAddress } from "../../../brick/rpc/address.ts";
import type { AttachGrant } from "../../../control/api/attach-protocol.ts";
import { showGrant } from "../../../control/api/client/attach-client-io.ts";
import { address } from "../../../control/state/values.ts";
import { textAt } from "../optional-files-io.ts";
import { choosePortals } from "./choose-portals.ts";
import type { DiskRecord } from "./disk-records-io.ts";
import { addressesOfThisMachine, type HostMachine } from "./host-machine-io.ts";
import { sessionsOf } from "./iscsi-sessions-io.ts";
import { findMap, setQueueing } from "./multipath-map-io.ts";

/**
 * To the kernel, a fence looks like an outage: no path works, and I/O waits. But after an outage
 * that I/O must land, and after a fence it never can, and must fail so that its user can end. Only
 * the cluster can tell the two apart, so the node asks it, with the grant's secret.
 */

export interface AccessDeps {
  /** The node itself, whose open-iscsi and multipath-tools are used. */
  readonly host: HostMachine;
  /** A file with the bricks' present API addresses, with commas between. */
  readonly apiFile?: string | undefined;
}

export type Access =
  /** `grant` has the portals that this node should use now. */
  | { readonly state: "granted"; readonly grant: AttachGrant }
  | { readonly state: "revoked" }
  | { readonly state: "unknown"; readonly why: string };

/** The kernel notices within 10 s that a session is dead. */
const sessionEndSecondsMax = 15;
const listedApisMax = 8;

/**
 * Asks the bricks of the record and of `others` at once. Anybody can forge a refusal, and a
 * reinstalled brick gives one honestly. So it counts only if no brick grants, and no session works.
 */
export async function accessOf(
  deps: AccessDeps,
  record: DiskRecord,
  others: AttachGrant["portals"] = [],
): Promise<Access> {
  const access = await askBricks(deps, record, others);
  if (access.state !== "revoked") return access;
  for (let seconds = 0; hasLiveSession(deps, record); seconds++) {
    if (seconds === sessionEndSecondsMax) {
      return { state: "unknown", why: "a brick refuses this node, but another one serves it" };
    }
    await sleep(1000);
  }
  return access;
}

export function hasLiveSession({ host }: AccessDeps, { grant }: DiskRecord): boolean {
  return sessionsOf(host, grant).some(({ isLoggedIn }) => isLoggedIn);
}

/** Fails the I/O that waits for a path, now and later. */
export async function failQueuedIo({ host }: AccessDeps, { grant }: DiskRecord): Promise<void> {
  const map = findMap(host, grant.wwn);
  if (map !== undefined) await setQueueing(host, map, false);
}

/** What the bricks say, whatever the sessions do. */
export async function askBricks(
  deps: AccessDeps,
  record: DiskRecord,
  others: AttachGrant["portals"],
): Promise<Access> {
  const apis = new Set([...record.grant.portals, ...others].map(({ apiAddress }) => apiAddress));
  for (const api of listedApis(deps)) apis.add(api);
  const asked = [...apis].map(async (api) => {
    const reply = await showGrant([api], record, record.id);
    if (reply.ok) return reply.value;
    throw reply.fault;
  });
  try {
    const grant = withChosenPortals(deps, await Promise.any(asked), record.grant);
    return { state: "granted", grant };
  } catch (error) {
    const faults: { code: string; message: string }[] = (error as AggregateError).errors;
    const isRefused = faults.some(({ code }) => code === "sign_in" || code === "forbidden");
    return isRefused ? { state: "revoked" } : { state: "unknown", why: faults[0]!.message };
  }
}

/** The way to the cluster if all bricks that this node knows were replaced, or have moved. */
function listedApis({ apiFile }: AccessDeps): string[] {
  const listed = apiFile === undefined ? [] : textAt(apiFile).split(",");
  return listed.flatMap((text) => address.safeParse(text).data ?? []).slice(-listedApisMax);
}

/** The grant with the portals that this node should use, or `before` if it can reach none. */
export function withChosenPortals({ host }: AccessDeps, grant: AttachGrant, before = grant) {
  const used = sessionsOf(host, grant).map(({ portal }) => portal);
  const isClusterHere = before.portals.every((at) => isLoopback(parseAddress(at.apiAddress).host));
  const place = { ownAddresses: addressesOfThisMachine(), isClusterHere, used };
  const portals = choosePortals(grant, place);
  return portals.length > 0 ? { ...grant, portals } : before;
}
