import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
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

const withRepository = (scene: VerbScene) =>
  scene.order((api) => api("POST /v1/repositories", repository));

/** The backup commands to test. Each call creates new in-memory repositories for them. */
export function backupVerbs(): readonly Verb[] {
  const repositories = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(repositories, () => Promise.resolve());
  const verbs: Verb[] = [
    change("repository create", {
      ask: (_scene, api) => api("POST /v1/repositories", repository),
      isDone: (state) => state.repositories[name] !== undefined,
    }),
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
    change("backup schedule", {
      prepare: withRepository,
      ask: (_scene, api) => api("POST /v1/backup-schedules", schedule),
      isDone: ({ backupSchedules }) => backupSchedules.length === 1,
    }),
  ];
  return verbs.map((verb) => ({ ...verb, cluster: { backupWorker } }));
}
