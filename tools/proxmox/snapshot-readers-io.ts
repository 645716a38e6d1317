import { existsSync } from "node:fs";
import { z } from "zod";

/**
 * `qm clone --snapname` activates a snapshot, and never deactivates it. Its clone would count
 * towards the quota, and keep its sessions. A task activates all its disks at once and may open the
 * last one hours later, so a closed device proves nothing. Proxmox runs each task in a process of
 * its own, and the agent goes by those.
 */

/** A script may activate a snapshot in one process, and open it in the next. */
export const readerGraceMs = 10 * 60_000;
const readersMax = 64;

/** The processes that have activated a snapshot, and when the last one did, by the node's date. */
export const readersField = z.object({ pids: z.array(z.int()), lastMs: z.number() });

interface Activated {
  readonly snapshot?: string | undefined;
  readonly readers?: z.infer<typeof readersField> | undefined;
}

export function withReader<Record extends Activated>(
  record: Record,
  pid: number | undefined,
  nowMs: number,
): Record {
  const pids = new Set([...(record.readers?.pids ?? []), pid ?? []].flat().filter(isRunning));
  return { ...record, readers: { pids: [...pids].slice(-readersMax), lastMs: nowMs } };
}

/** Whether the device is a snapshot's that no task waits for. It stays while it is open. */
export function isAbandoned({ snapshot, readers }: Activated, nowMs: number): boolean {
  const { pids = [], lastMs = 0 } = readers ?? {};
  return snapshot !== undefined && nowMs - lastMs > readerGraceMs && !pids.some(isRunning);
}

function isRunning(pid: number): boolean {
  return existsSync(`/proc/${pid}`);
}
