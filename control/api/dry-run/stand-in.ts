import type { FoundBackup } from "../../../brick/backup/found-backup.ts";
import { volumeNamed } from "../../../brick/cluster/cluster-state.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import { workerBrickOf } from "../../../brick/cluster/worker-brick.ts";
import type { SealedRepository } from "../../backup/repository-keys.ts";
import { storeFaultText } from "../../backup/store-fault.ts";
import type { Work } from "../../backup/work-messages.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { brickStatsMessage } from "../../node/brick-stats.ts";
import { brickRestartMessage } from "../../node/installed-build.ts";
import { volumeUsersMessage } from "../../node/volume-users.ts";
import { faultReply } from "../api.ts";
import { timeOf } from "../resources/fields.ts";
import type { Trial } from "./trial.ts";

/**
 * The brick that a route gets in a dry run. It has only the members that are listed here: those
 * that read pass through, and those that change something act on the `Trial`. Any other member
 * throws. So a route cannot have an effect by a way that nobody has thought of.
 */

/** Thrown where a route would go on to outside work that deletes and replaces nothing. */
export class DryRunEnd extends Error {}

const readingMessages: ReadonlySet<unknown> = new Set([brickStatsMessage, volumeUsersMessage]);

export function standIn(node: BrickNode, trial: Trial): BrickNode {
  const { control, calls, volumes, mirrors, platform, jobs } = node;
  return only(node, ["number", "build", "secrets"], {
    platform: only(platform, ["log", "trace"], { clock: trial.clock }),
    control: only(control, ["refresh", "leader", "members", "peers", "leaseValid", "timing"], {
      state: () => trial.state(),
      loggedState: () => trial.states?.after ?? control.loggedState(),
      events: () => trial.events,
      dateMs: () => control.dateMs(),
      submit: async (command, by) => trial.submit(command, by),
    }),
    calls: only(calls, [], {
      request: (brick, message, ...rest) =>
        readingMessages.has(message)
          ? calls.request(brick, message, ...rest)
          : message.type === brickRestartMessage.type
            ? end()
            : unknown(`message ${message.type}`),
    }),
    volumes: only(volumes, [], {
      snapshots: only(volumes.snapshots, [], { take: (request) => trial.takeSnapshot(request) }),
      units: only(volumes.units, [], { settle: async () => true }),
      open: (name) => {
        const volume = volumes.open(name);
        // A read would attach a volume that was never used, and so fix its shards.
        const isNew = volumeNamed(trial.state(), name)?.isNew;
        const zeros = async (_offset: number, bytes: number) => ({
          ok: true as const,
          buffers: [Buffer.alloc(bytes)],
        });
        const unmap = async () => ({ ok: true }) as const;
        return volume && only(volume, ["info", "read"], { unmap, ...(isNew && { read: zeros }) });
      },
    }),
    keys: only(node.keys, [], {
      make: async (uuid, _copies, project) => {
        const made = trial.submit({ type: "reserveKeyDomain", uuid, check: uuid, project });
        return made.ok
          ? { ok: true, domain: made.value }
          : { ok: false, reason: made.fault.message };
      },
      goneWhereReachable: async () => true,
    }),
    mirrors: only(mirrors, ["failOver", "demote", "offer", "delete"], {
      set: (wanted, submit) => mirrors.set(wanted, submit, { mayMove: false }),
      cancellationText: end,
    }),
    sites: only(node.sites, [], { pair: end }),
    backups: backupsStandIn(node, trial),
    jobs: only(jobs, ["list"], {
      // The other jobs only read, which can take hours.
      start: (_id, { kind }, work, onEnd) => {
        if (kind !== "prune") end();
        void work().then(onEnd);
        return true;
      },
    }),
  });
}

function backupsStandIn({ backups, number }: BrickNode, trial: Trial): BrickNode["backups"] {
  let listed: readonly FoundBackup[] = [];
  const ask = async (repository: SealedRepository, work: Work) => {
    const place = `repository ${repositoryById(trial.state(), repository.id)?.name}`;
    switch (work.name) {
      case "examine":
      case "measure":
        return backups.work.ask(repository, work);
      case "list": {
        const reply = await backups.work.ask(repository, work);
        if (reply.ok) listed = reply.value;
        return reply;
      }
      case "remove": {
        const { volume, takenMs, lockedUntilMs } = listed.find((it) => it.backup === work.backup)!;
        if (lockedUntilMs > trial.clock.wallMs()) {
          const why = `the backup is locked until ${new Date(lockedUntilMs).toISOString()}, and nobody can delete it`;
          const brick = workerBrickOf(trial.state(), repository) ?? number;
          return faultReply("conflict", storeFaultText(why, repository.address, brick));
        }
        const backup = `the backup of volume ${volume} of ${timeOf(takenMs)}`;
        trial.outsideLosses.push(`${backup} is deleted from ${place}`);
        return { ok: true, value: null };
      }
      // Counting the bytes would take as long as the prune itself.
      case "prune":
        trial.outsideLosses.push(
          work.isNow
            ? `${place} loses all data that no complete backup uses, even those of a backup that another cluster is making`
            : `${place} loses the data that no backup has used for a day; every backup stays`,
        );
        return { ok: true, value: {} };
      case "lock":
        return { ok: true, value: true };
      case "initialize":
      case "test":
        return end();
      default:
        return unknown(work.name);
    }
  };
  return only(backups, [], {
    work: only(backups.work, [], { ask: ask as typeof backups.work.ask }),
    reads: only(backups.reads, [], { openBackup: end }),
    keys: only(backups.keys, ["accessTo"], {
      // The key of a new repository exists only in the copy of the state.
      seal: (owner, access) =>
        trial.state().pendingKeys[owner.keyDomain] ? end() : backups.keys.seal(owner, access),
    }),
  });
}

/** An object with the `passed` members of `real`, and the `replaced` ones. */
function only<Real extends object>(
  real: Real,
  passed: readonly (keyof Real)[],
  replaced: Partial<Real>,
): Real {
  const get = (_target: object, key: string | symbol) => {
    if (Object.hasOwn(replaced, key)) return Reflect.get(replaced, key);
    if (!passed.includes(key as keyof Real)) return unknown(key);
    const member = Reflect.get(real, key);
    return typeof member === "function" ? member.bind(real) : member;
  };
  return new Proxy({}, { get }) as Real;
}

function end(): never {
  throw new DryRunEnd();
}

function unknown(what: PropertyKey): never {
  throw new Error(`a dry run has no stand-in for ${String(what)}`);
}
