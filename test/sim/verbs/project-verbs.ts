import { volumeName } from "../sim-cluster.ts";
import { change, type Verb } from "./verb.ts";
import type { VerbScene } from "./verb-scene.ts";

const name = "lab";
const host = "iqn.2026-11.example:host";

const withProject = (scene: VerbScene) => scene.order((api) => api("POST /v1/projects", { name }));

export const projectVerbs: readonly Verb[] = [
  change("project create", {
    ask: (_scene, api) => api("POST /v1/projects", { name, volumesMax: 3 }),
    isDone: ({ projects }) => projects[name]?.volumesMax === 3,
  }),
  change("project set", {
    prepare: withProject,
    ask: (_scene, api) => api("POST /v1/projects/{name}/set", { name, snapshotsMax: 5 }),
    isDone: ({ projects }) => projects[name]!.snapshotsMax === 5,
  }),
  change("project delete", {
    prepare: withProject,
    ask: (_scene, api) => api("POST /v1/projects/{name}/delete", { name }),
    isDone: ({ projects }) => projects[name] === undefined,
    refusedWhenDone: "not_found",
  }),
  change("volume move", {
    prepare: withProject,
    ask: (_scene, api) => api("POST /v1/volumes/{name}/move", { name: volumeName, project: name }),
    isDone: ({ volumes }) => volumes[volumeName]!.project === name,
  }),
  change("host move", {
    prepare: async (scene) => {
      await withProject(scene);
      await scene.order((api) => api("POST /v1/hosts", { name: host }));
    },
    ask: (_scene, api) => api("POST /v1/hosts/{name}/move", { name: host, project: name }),
    isDone: ({ initiators }) => initiators[host]!.project === name,
  }),
];
