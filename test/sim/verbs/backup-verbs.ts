import type { NewRepository } from "../../../control/api/backup-api.ts";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { volumeName } from "../sim-cluster.ts";
import { change, type Verb } from "./verb.ts";
import type { VerbScene } from "./verb-scene.ts";

/** Commands about repositories and archives. */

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
  scene.order(({ archives }) => archives.repositoryCreate(repository));

/** Each run has repositories of its own. */
export function archiveVerbs(): readonly Verb[] {
  const repositories = new MemoryRepositories();
  const archiveWorker = () => new MemoryWorker(repositories, () => Promise.resolve());
  const verbs: Verb[] = [
    change("repository create", {
      ask: (_scene, { archives }) => archives.repositoryCreate(repository),
      isDone: (state) => state.repositories[name] !== undefined,
    }),
    change("repository forget", {
      prepare: withRepository,
      ask: (_scene, { archives }) => archives.repositoryForget(name),
      isDone: (state) => state.repositories[name] === undefined,
      refusedWhenDone: "not_found",
    }),
    change("archive create", {
      prepare: withRepository,
      ask: (_scene, { archives }) => archives.archiveCreate([volumeName], name),
      isDone: ({ archived }) => archived.length === 1,
    }),
    change("archive schedule", {
      prepare: withRepository,
      ask: (_scene, { archives }) => archives.archiveSchedule([volumeName], name, rule),
      isDone: ({ archiveSchedules }) => archiveSchedules.length === 1,
      refusedWhenDone: "conflict",
    }),
  ];
  return verbs.map((verb) => ({ ...verb, cluster: { archiveWorker } }));
}
