import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { volumeName } from "../sim-cluster.ts";
import {
  change,
  type Effect,
  extraBytes,
  offered,
  spareName,
  type Verb,
  withSpare,
} from "./verb.ts";
import type { VerbScene } from "./verb-scene.ts";

/** Commands about snapshots, and about volumes that have some. */

const hourMs = 3_600_000;
const monday = "monday";
const mondayId = "5a".repeat(16);
const choice = { name: monday };
const past = { snapshot: monday };
/** With an id, a repeated request must succeed and must not take effect twice. */
const id = "6b".repeat(16);

const namesOf = ({ snapshots }: ClusterState) => Object.values(snapshots).map(({ name }) => name);
const isTaken = (state: ClusterState) => namesOf(state).includes(monday);

function take(scene: VerbScene, volume: string): Promise<void> {
  return scene.order((api) =>
    api("POST /v1/snapshots", { id: mondayId, name: monday, volumes: [volume] }),
  );
}

/** Creates the second volume, snapshots it while it is empty, and then writes to it. */
async function withEmptyPast(scene: VerbScene): Promise<void> {
  await scene.order((api) =>
    api("POST /v1/volumes", { name: spareName, sizeBytes: extraBytes, copies: 2 }),
  );
  await scene.calm();
  await take(scene, spareName);
  await scene.load.fill(scene.gateway, spareName);
}

async function withSpareAndSnapshot(scene: VerbScene): Promise<void> {
  await withSpare(true)(scene);
  await take(scene, spareName);
}

const keeping = { name: spareName, now: true, keepSnapshots: true };

async function withKeptSnapshot(scene: VerbScene): Promise<void> {
  await withSpareAndSnapshot(scene);
  await scene.order((api) => api("POST /v1/volumes/{name}/delete", keeping));
}

const snapshots: readonly Verb[] = [
  change("snapshot create", {
    prepare: withSpare(false),
    ask: (_scene, api) =>
      api("POST /v1/snapshots", { id: mondayId, name: monday, volumes: [volumeName, spareName] }),
    isDone: isTaken,
  }),
  change("snapshot delete", {
    prepare: (scene) => take(scene, volumeName),
    ask: (_scene, api) => api("POST /v1/snapshots/{name}/delete", choice),
    isDone: (state) => !isTaken(state),
    refusedWhenDone: "not_found",
  }),
  change("snapshot lock", {
    prepare: (scene) => take(scene, volumeName),
    ask: (scene, api) =>
      api("POST /v1/snapshots/{name}/lock", {
        ...choice,
        until: timeOf(scene.state.wallTimeMs + hourMs),
      }),
    isDone: ({ snapshots: taken }) =>
      Object.values(taken).some(({ lockedUntilMs }) => lockedUntilMs > 0),
  }),
  change("snapshot schedule", {
    ask: (_scene, api) => api("POST /v1/schedules", { volumes: [volumeName], keep: { daily: 14 } }),
    isDone: ({ schedules }) => schedules.length === 1,
  }),
  {
    name: "snapshot schedule --all",
    ask: (_scene, api) => api("POST /v1/schedules", { selector: {}, keep: { daily: 14 } }),
    effect: ({ state: { selectorSchedules, snapshots } }) => {
      if (selectorSchedules === undefined) return "absent";
      return snapshots.length === 1 ? "whole" : { half: `it has ${snapshots.length} snapshots` };
    },
  },
  change("volume journal", {
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/journal", { name: volumeName, windowSeconds: 3600 }),
    isDone: ({ journals }) => Object.keys(journals).length === 1,
  }),
];

/** A clone must have the snapshot's data. The rolled-back volume must be empty again. */
const goingBack: readonly Verb[] = [
  {
    name: "volume clone",
    prepare: async (scene) => {
      await take(scene, volumeName);
      scene.load.expectCopy(volumeName, spareName);
    },
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/clone", { name: volumeName, as: spareName, ...past, uuid: id }),
    effect: (scene) => offered(scene, spareName, scene.state.volumes[spareName]?.sizeBytes ?? 0),
    spareData: (effect) => (effect === "whole" ? "kept" : "gone"),
  },
  {
    name: "volume clone, of the present",
    prepare: withSpare(false),
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/clone", { name: spareName, as: "copy", uuid: id }),
    effect: (scene) => {
      if (scene.state.snapshots.length > 0) return { half: "a snapshot is left" };
      return offered(scene, "copy", scene.state.volumes.copy?.sizeBytes ?? 0);
    },
  },
  {
    name: "volume clone, from a kept snapshot",
    prepare: withKeptSnapshot,
    ask: ({ state }, api) => {
      const [name = ""] = Object.keys(state.destroyed ?? {});
      return api("POST /v1/volumes/{name}/clone", { name, as: spareName, ...past, uuid: id });
    },
    effect: (scene) => offered(scene, spareName, scene.state.volumes[spareName]?.sizeBytes ?? 0),
    spareData: (effect) => (effect === "whole" ? "kept" : "gone"),
  },
  {
    name: "volume rollback",
    prepare: withEmptyPast,
    ask: (_scene, api) => api("POST /v1/volumes/{name}/rollback", { name: spareName, ...past, id }),
    effect: ({ state }) => {
      const { uuid, origins } = state.volumes[spareName]!;
      if (origins.length === 0) return "absent";
      const { branch } = state.snapshots.find(({ id }) => id === mondayId)!.volumes[uuid]!;
      const undos = state.snapshots.filter(({ name }) => name.startsWith("before-rollback-"));
      if (undos.some(({ volumes }) => volumes[uuid]!.branch !== branch)) {
        return { half: "it was rolled back twice" };
      }
      return undos.length > 0 ? "whole" : { half: "it cannot be undone" };
    },
    spareData: (effect) => (effect === "whole" ? "erased" : "kept"),
  },
];

/** A volume is deleted and restored together with its snapshots. */
const withSnapshots: readonly Verb[] = [
  {
    name: "volume delete, with a snapshot",
    prepare: withSpareAndSnapshot,
    ask: (_scene, api) => api("POST /v1/volumes/{name}/delete", { name: spareName }),
    effect: (scene) => keptWith(scene, "whole", "absent"),
    refusedWhenDone: "not_found",
    spareData: (effect) => (effect === "whole" ? "gone" : "kept"),
  },
  {
    name: "volume delete --now --keep-snapshots",
    prepare: withSpareAndSnapshot,
    ask: (_scene, api) => api("POST /v1/volumes/{name}/delete", keeping),
    effect: ({ state }) => {
      const isThere = state.volumes[spareName] !== undefined;
      if (!isTaken(state) || isThere !== (state.destroyed === undefined)) {
        return { half: "its snapshot is not kept" };
      }
      return isThere ? "absent" : "whole";
    },
    refusedWhenDone: "not_found",
    spareData: (effect) => (effect === "whole" ? "gone" : "kept"),
  },
  {
    name: "snapshot delete, of the last kept one",
    prepare: withKeptSnapshot,
    ask: (_scene, api) => api("POST /v1/snapshots/{name}/delete", choice),
    effect: ({ state }) => {
      if (isTaken(state)) return "absent";
      return state.destroyed === undefined ? "whole" : { half: "its volume's record is left" };
    },
    refusedWhenDone: "not_found",
    spareData: () => "gone",
  },
  {
    name: "volume undelete, with a snapshot",
    prepare: async (scene) => {
      await withSpareAndSnapshot(scene);
      await scene.order((api) => api("POST /v1/volumes/{name}/delete", { name: spareName }));
    },
    ask: (_scene, api) => api("POST /v1/deleted-volumes/{volume}/restore", { volume: spareName }),
    effect: (scene) => keptWith(scene, "absent", "whole"),
    refusedWhenDone: "not_found",
    spareData: (effect) => (effect === "whole" ? "kept" : "gone"),
  },
];

function keptWith({ state }: VerbScene, ifDeleted: Effect, ifThere: Effect): Effect {
  if (!isTaken(state)) return { half: "its snapshot is gone" };
  const isThere = state.volumes[spareName] !== undefined;
  if ((Object.keys(state.deleted).length === 1) === isThere) return { half: "it is lost" };
  return isThere ? ifThere : ifDeleted;
}

export const snapshotVerbs: readonly Verb[] = [...snapshots, ...goingBack, ...withSnapshots];
