import { initiatorNameOf } from "../logical-unit/iscsi-name.ts";
import type { BrickNumber } from "../sizes.ts";
import type { OrphanedSession } from "./orphans.ts";

/**
 * A host that has lost its connection keeps its file system mounted, and returns with its cache and
 * its queued writes. A portal forgets such a host, and may itself be dead. So the cluster state
 * lists the holders of each volume, and no command reaches a volume before its session is listed.
 *
 *     connected ──logout, or a program's close──▶ gone
 *        │  ▲
 *        ▼  │ timeout, dead or stopping brick; a new login
 *       away ──`volume forget-host`, or the host's last logout──▶ gone
 *
 * A command that takes the volume away or replaces its data turns the holders into orphans.
 */
export interface Holder {
  readonly uuid: string;
  /** An initiator port as `holderPortOf` gives it, or only a name for all ports of that host. */
  readonly port: string;
  /** The brick whose portal has or had the session, and its boot number then. */
  readonly brick: BrickNumber;
  readonly boot: number;
  /** The date since which the host is away, in ms since 1970. Absent while it is connected. */
  readonly awaySinceMs?: number;
}

/** The tables of the cluster state that are about iSCSI sessions. */
export interface SessionTables {
  /** Absent until the first session at feature level 2. */
  readonly holders?: readonly Holder[];
  /** Sessions that have lost their volume, oldest first. */
  readonly orphans: readonly OrphanedSession[];
}

/** Cached for each immutable table. */
const indexes = new WeakMap<readonly Holder[], ReadonlyMap<string, readonly Holder[]>>();
const none: readonly Holder[] = [];

export function holdersByVolume({ holders = none }: SessionTables) {
  let index = indexes.get(holders);
  if (index === undefined) {
    index = Map.groupBy(holders, ({ uuid }) => uuid);
    indexes.set(holders, index);
  }
  return index;
}

export function holdersOf(state: SessionTables, uuid: string): readonly Holder[] {
  return holdersByVolume(state).get(uuid) ?? none;
}

/** An initiator port whose ISID is of the random type (RFC 7143 §11.12.5). */
const randomIsid = /,i,0x[89ab][0-9a-f]{11}$/;

/**
 * What identifies a session across its reconnects. libiscsi, and so QEMU, draws a new random ISID
 * each time, so all such ISIDs count as one.
 */
export function holderPortOf(initiatorPort: string): string {
  return initiatorPort.replace(randomIsid, ",i,0x800000000000");
}

/**
 * Whether a close without a logout means that the host is done. A program that exits does that. The
 * initiators of kernels have fixed ISIDs, and close a connection only to open it again.
 */
export function endsByClose(initiatorPort: string): boolean {
  return randomIsid.test(initiatorPort);
}

/** Whether a login from `port` may continue the session of a holder or orphan with `lostPort`. */
export function mayBeReconnect(lostPort: string, port: string): boolean {
  if (lostPort === port) return true;
  return holderPortOf(lostPort) === holderPortOf(port) || lostPort === initiatorNameOf(port);
}
