import {
  MemoryRepositories,
  MemoryWorker,
  memoryIdentity,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { TiB } from "../../../brick/sizes.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { pause } from "../engine/scene.ts";
import { volumeName } from "../sim-cluster.ts";
import { change, type Verb } from "./verb.ts";
import type { VerbScene } from "./verb-scene.ts";

/** Commands about repositories and backups. */

const name = "offsite";
const repository = { name, address: "/srv/backup", encrypt: false };
const schedule = {
  volumes: [volumeName],
  repository: name,
  everySeconds: 3600,
  keep: { daily: 7 },
};

const moved = { ...repository, address: "/mnt/new", key: memoryIdentity };

/** Each step of a backup that is to be cancelled takes this long. */
const slowStepMs = 500;

/** Status has a warning until the recovery key is confirmed. */
async function createAndConfirm(api: Api) {
  const made = await api("POST /v1/repositories", repository);
  return made.ok
    ? api("POST /v1/repositories/{name}/confirm", { name, key: memoryIdentity })
    : made;
}

const withRepository = (scene: VerbScene) => scene.order(createAndConfirm);

/** The backup commands to test. Each call creates new in-memory repositories for them. */
export function backupVerbs(): readonly Verb[] {
  const repositories = new MemoryRepositories();
  let step = () => Promise.resolve();
  const backupWorker = () => new MemoryWorker(repositories, () => step());
  const verbs: Verb[] = [
    {
      name: "repository create",
      ask: (_scene, api) => createAndConfirm(api),
      effect: ({ state }) => {
        const known = state.repositories[name];
        if (known === undefined) return "absent";
        if (!known.isConfirmed) return "begun";
        return repositories.backups.has(known.address) ? "whole" : { half: "its store is empty" };
      },
      refusedWhenDone: "exists",
    },
    {
      name: "repository create, at a new address",
      prepare: async (scene) => {
        await withRepository(scene);
        await scene.order((api) => api("POST /v1/backup-schedules", schedule));
        await scene.cluster.until(() => scene.state.backedUp.length === 1);
        repositories.backups.set(moved.address, [...repositories.backups.get(repository.address)!]);
        repositories.identities.set(moved.address, memoryIdentity);
      },
      ask: (_scene, api) => api("POST /v1/repositories", moved),
      effect: ({ state, cluster }) => {
        const known = state.repositories[name]!;
        for (const [brick, { backups }] of cluster.nodes) {
          const access = backups.keys.accessTo(known);
          if (access === null || repositories.of(access).length !== 1) {
            return { half: `brick ${brick} does not find the backup at ${known.address}` };
          }
        }
        const kept = [state.backupSchedules, state.backedUp, state.snapshots];
        if (kept.some(({ length }) => length !== 1))
          return { half: "its schedule or base is gone" };
        return known.address === moved.address ? "whole" : "absent";
      },
    },
    change("repository forget", {
      prepare: withRepository,
      ask: (_scene, api) => api("POST /v1/repositories/{name}/forget", { name }),
      isDone: (state) => state.repositories[name] === undefined,
      refusedWhenDone: "not_found",
    }),
    {
      name: "backup create",
      prepare: withRepository,
      ask: (_scene, api) =>
        api("POST /v1/backups", { volumes: [volumeName], repository: name, id: "b1".repeat(16) }),
      effect: ({ state }) => {
        const count = repositories.backups.get(repository.address)!.length;
        if (count > 1) return { half: `it has made ${count} backups` };
        return state.backedUp.length === 1 ? "whole" : "absent";
      },
    },
    {
      name: "backup create, with a volume that is skipped",
      prepare: async (scene) => {
        await withRepository(scene);
        await scene.order((api) => api("POST /v1/volumes", { name: "huge", sizeBytes: 65 * TiB }));
      },
      ask: (_scene, api) =>
        api("POST /v1/backups", {
          volumes: [volumeName, "huge"],
          repository: name,
          id: "b2".repeat(16),
        }),
      effect: ({ state: { backedUp, backupsGivenUp = [], snapshots } }) => {
        const stored = repositories.backups.get(repository.address)!;
        const parts = snapshots.flatMap(({ volumes }) => Object.keys(volumes));
        const counts = [stored, backedUp, backupsGivenUp, parts].map(({ length }) => length);
        if (counts.every((count) => count === 0)) return "absent";
        if (counts.every((count) => count === 1)) return "whole";
        return { half: `its backups, records, failures and snapshot parts number ${counts}` };
      },
      problemLeft: "backup_failed",
    },
    {
      name: "backup cancel",
      prepare: async (scene) => {
        await withRepository(scene);
        step = () => pause(scene, slowStepMs);
      },
      // The cluster must be idle before a command, so the backup begins here.
      ask: async (_scene, api) => {
        const begun = await api("POST /v1/backups", { volumes: [volumeName], repository: name });
        if (!begun.ok) return begun;
        const told = await api("POST /v1/backups/cancel", { repository: name });
        if (told.ok && told.value.items.some(({ run }) => run)) throw new Error("it still runs");
        return told;
      },
      // A backup that was not cancelled completes, and keeps its snapshot for the next one.
      effect: ({ state }) =>
        state.snapshots.length > state.backedUp.length ? { half: "its snapshot is left" } : "whole",
    },
    change("backup schedule", {
      prepare: withRepository,
      ask: (_scene, api) => api("POST /v1/backup-schedules", schedule),
      isDone: ({ backupSchedules }) => backupSchedules.length === 1,
    }),
    {
      name: "backup schedule --all",
      prepare: withRepository,
      ask: (_scene, api) =>
        api("POST /v1/backup-schedules", { selector: {}, repository: name, keep: schedule.keep }),
      effect: ({ state }) => {
        const count = repositories.backups.get(repository.address)!.length;
        if (state.selectorSchedules === undefined) return "absent";
        return count === 1 ? "whole" : { half: `it has made ${count} backups` };
      },
    },
  ];
  return verbs.map((verb) => ({ ...verb, cluster: { backupWorker } }));
}
