import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import type { NewRepository } from "../../../control/api/backup-api.ts";
import { volumeName } from "../sim-cluster.ts";
import { change, type Verb } from "./verb.ts";
import type { VerbScene } from "./verb-scene.ts";

/** Commands about repositories and backups. */

const name = "offsite";
/** Without a key that somebody would have to confirm. */
const repository: NewRepository = {
  name,
  address: "/srv/backup",
  endpoint: "",
  region: "",
  accessKeyId: "",
  secretAccessKey: "",
  encrypt: false,
  identity: "",
  rateBytes: 0,
  brick: 0,
};
const rule = { everyMs: 3_600_000, keep: { daily: 7 } };

const withRepository = (scene: VerbScene) =>
  scene.order(({ backups }) => api("POST /v1/repositories", { ...repository }));

/** Each run has repositories of its own. */
export function backupVerbs(): readonly Verb[] {
  const repositories = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(repositories, () => Promise.resolve());
  const verbs: Verb[] = [
    change("repository create", {
      ask: (_scene, { backups }) => api("POST /v1/repositories", { ...repository }),
      isDone: (state) => state.repositories[name] !== undefined,
    }),
    change("repository forget", {
      prepare: withRepository,
      ask: (_scene, { backups }) => api("POST /v1/repositories/{name}/forget", { name }),
      isDone: (state) => state.repositories[name] === undefined,
      refusedWhenDone: "not_found",
    }),
    change("backup create", {
      prepare: withRepository,
      ask: (_scene, { backups }) =>
        api("POST /v1/backups", { volumes: [volumeName], repository: name }),
      isDone: ({ backedUp }) => backedUp.length === 1,
    }),
    change("backup schedule", {
      prepare: withRepository,
      ask: (_scene, { backups }) => backups.backupSchedule([volumeName], name, rule),
      isDone: ({ backupSchedules }) => backupSchedules.length === 1,
      refusedWhenDone: "conflict",
    }),
  ];
  return verbs.map((verb) => ({ ...verb, cluster: { backupWorker } }));
}
