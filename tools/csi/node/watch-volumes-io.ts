import { setTimeout as sleep } from "node:timers/promises";
import { connectDisk, liveSessions } from "../../linux/attach/connect-disk-io.ts";
import { diskOf, sessionsOf } from "../../linux/attach/iscsi-sessions-io.ts";
import { type Access, accessOf } from "./access-io.ts";
import { liveTargets } from "./mounts-io.ts";
import {
  type NodeDeps,
  readRecord,
  recordedIds,
  saveRecord,
  type VolumeRecord,
} from "./node-state-io.ts";
import { failQueuedIo, isStaged, remove } from "./staging-io.ts";

/**
 * What no call of the kubelet would ever do:
 *
 * - Add the paths that were down at staging, and follow bricks that were replaced.
 * - Fail the I/O of a fenced node. Its pod cannot end while that waits, so no unpublishing comes.
 * - Remove what is left of a revoked publication. The kubelet forgets a staging that has failed.
 */

const lookEveryMs = 15_000;
/** While all paths of a volume work, the cluster is asked only at each such look: every 5 min. */
const askEveryLooks = 20;
const volumesAtOnceMax = 8;

/** Runs `work` between the calls for a volume, or not at all if one is running. */
export type WhenIdle = (id: string, work: () => Promise<void>) => Promise<void>;

/** Runs until the process ends. A volume that hangs keeps only one of the workers. */
export async function watchVolumes(deps: NodeDeps, whenIdle: WhenIdle): Promise<never> {
  const running = new Map<string, Promise<unknown>>();
  const lastErrors = new Map<string, string>();
  for (let look = 1; ; look++) {
    await sleep(lookEveryMs, undefined, { ref: false });
    const ids = recordedIds(deps);
    for (const id of lastErrors.keys()) if (!ids.includes(id)) lastErrors.delete(id);
    for (const id of ids.filter((id) => !running.has(id))) {
      if (running.size >= volumesAtOnceMax) await Promise.race(running.values());
      const report = ({ message }: Error) => {
        if (lastErrors.get(id) !== message) deps.log(`volume ${id}: ${message}`);
        lastErrors.set(id, message);
      };
      const checked = check(deps, id, look % askEveryLooks === 0, whenIdle)
        .then(() => lastErrors.delete(id), report)
        .finally(() => running.delete(id));
      running.set(id, checked);
      // Reading /sys takes a while for each volume, and calls must get their turn.
      await sleep(0);
    }
  }
}

async function check(deps: NodeDeps, id: string, isDue: boolean, whenIdle: WhenIdle) {
  const asked = readRecord(deps, id);
  if (asked === null) return;
  const disk = diskOf(asked, asked.grant);
  if (!isDue && liveSessions(deps.host, disk).length === disk.portals.length) return;
  const access = await accessOf(deps, asked);
  const unchanged = () => {
    const record = readRecord(deps, id);
    return record?.secret === asked.secret ? record : null;
  };
  // This cannot wait for its turn: a call may be hanging on that very I/O.
  if (access.state === "revoked" && unchanged()) await failQueuedIo(deps, asked);
  await whenIdle(id, async () => {
    const record = unchanged();
    if (record !== null) await follow(deps, record, access);
  });
}

async function follow(deps: NodeDeps, record: VolumeRecord, access: Access): Promise<void> {
  if (access.state === "revoked") {
    if (liveTargets(deps, record).length > 0) {
      throw new Error("this node is fenced, so the I/O of its pods fails; delete them");
    }
    await remove(deps, record, access);
    deps.log(`volume ${record.id} is no longer published to this node, and was disconnected`);
  }
  if (access.state !== "granted" || !isStaged(deps, record)) return;
  const { portals } = access.grant;
  const grant = { ...record.grant, portals };
  // iscsid itself restores a session that it once had.
  const sessions = sessionsOf(deps.host, grant).map(({ portal }) => portal);
  const addresses = portals.map(({ portalAddress }) => portalAddress);
  const isMissing = portals.some((at) => at.isUp && !sessions.includes(at.portalAddress));
  const isReplaced = record.grant.portals.some((at) => !addresses.includes(at.portalAddress));
  if (!isMissing && !isReplaced && sessions.every((portal) => addresses.includes(portal))) return;
  saveRecord(deps, { ...record, grant });
  await connectDisk(deps.host, diskOf(record, grant), "guest");
}
