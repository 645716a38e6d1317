import { isReachable, widenedVolumes } from "../../../brick/cluster/cluster-state.ts";
import type { FeatureLevels } from "../../../brick/rpc/feature-level.ts";
import { type BrickNumber, MiB } from "../../../brick/sizes.ts";
import { joiningAt } from "../../../control/api/bricks/joining.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { nextBuild, previousBuild } from "../bricks/next-build.ts";
import { isCodingDone, misplacedFragment, readExtents } from "../engine/code-watch.ts";
import { lackOfCopies, lackOfPrimaries, missingOnPin } from "../engine/copies.ts";
import { pause } from "../engine/scene.ts";
import { slowCopies, volumeName } from "../sim-cluster.ts";
import { accountVerbs } from "./account-verbs.ts";
import { backupVerbs } from "./backup-verbs.ts";
import { projectVerbs } from "./project-verbs.ts";
import { receiverVerbs } from "./receiver-verbs.ts";
import { acceptLossVerb, restoreVerb } from "./restore-verb.ts";
import { rotationVerb } from "./rotation-verb.ts";
import { snapshotVerbs } from "./snapshot-verbs.ts";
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

const host = "iqn.2026-11.example:host";
const tokenId = "token-of-the-operator";
const tokenHash = "5a".repeat(32);
const hourMs = 3_600_000;
/** The operator's pause between two attempts to remove a brick, and the number of attempts. */
const askAgainMs = 250;
const removalsMax = 120;
/** How often to poll for a new primary before a shard without one counts as a failure. */
const ledLooksMax = 60;

const chap = { user: "host", secret: "a long enough secret" };

const withHost = (scene: VerbScene) => scene.order((api) => api("POST /v1/hosts", { name: host }));

async function withAccess(scene: VerbScene): Promise<void> {
  await withHost(scene);
  await scene.order((api) =>
    api("POST /v1/volumes/{name}/allow", { name: volumeName, to: host, lun: 3 }),
  );
}

const access: readonly Verb[] = [
  change("host add", {
    ask: (_scene, api) => api("POST /v1/hosts", { name: host, chap }),
    isDone: ({ initiators }) => initiators[host]?.chap?.user === "host",
  }),
  change("volume allow", {
    prepare: withHost,
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/allow", { name: volumeName, to: host, lun: 3 }),
    isDone: ({ volumes }) => volumes[volumeName]!.access[host]?.lun === 3,
  }),
  change("volume allow --exclusive --secret-file", {
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/allow", {
        name: volumeName,
        to: host,
        exclusive: true,
        secret: chap.secret,
      }),
    isDone: ({ volumes }) => volumes[volumeName]!.access[host]?.secret !== undefined,
  }),
  change("volume attach-token", {
    ask: (_scene, api) => api("POST /v1/volumes/{name}/attach-tokens", { name: volumeName }),
    isDone: ({ attachTokens }) => Object.keys(attachTokens).length > 0,
  }),
  change("volume deny", {
    prepare: withAccess,
    ask: (_scene, api) => api("POST /v1/volumes/{name}/deny", { name: volumeName, to: host }),
    isDone: ({ volumes }) => volumes[volumeName]!.access[host] === undefined,
    refusedWhenDone: "not_found",
  }),
  change("volume allow --no-auth", {
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/allow", { name: volumeName, to: "everyone" }),
    isDone: ({ volumes }) => volumes[volumeName]!.open,
  }),
  change("host remove", {
    prepare: withHost,
    ask: (_scene, api) => api("POST /v1/hosts/{name}/remove", { name: host }),
    isDone: ({ initiators }) => initiators[host] === undefined,
    refusedWhenDone: "not_found",
  }),
  change("discovery chap set", {
    ask: (_scene, api) => api("POST /v1/discovery-chap", chap),
    isDone: ({ discoveryChap }) => discoveryChap?.user === "host",
  }),
  change("cluster set", {
    ask: (_scene, api) => api("POST /v1/settings", { backgroundPercent: 30 }),
    isDone: ({ settings }) => settings?.backgroundPercent === 30,
  }),
  change("rebalance", {
    ask: (_scene, api) => api("POST /v1/rebalance", { mode: "on" }),
    isDone: ({ rebalance }) => rebalance === "on",
  }),
];

function joinToken(): Verb {
  let known: string[] = [];
  return change("join-token", {
    prepare: async ({ state }) => {
      known = Object.keys(state.joinTokens);
    },
    ask: (_scene, api) => api("POST /v1/join-tokens"),
    isDone: ({ joinTokens }) => Object.keys(joinTokens).some((id) => !known.includes(id)),
  });
}

function made(name: string, encrypt: boolean): Verb {
  return {
    name,
    ask: (_scene, api) =>
      api("POST /v1/volumes", { name: spareName, sizeBytes: extraBytes, copies: 2, encrypt }),
    effect: (scene) => {
      const volume = scene.state.volumes[spareName];
      const isEncrypted = volume?.keyDomain !== undefined;
      if (volume !== undefined && isEncrypted !== encrypt) return { half: "its key is missing" };
      return offered(scene, spareName, volume?.sizeBytes ?? 0);
    },
    refusedWhenDone: "exists",
  };
}

/** With `now`, the volume is destroyed at once instead of being kept for a day. */
function deleted(name: string, encrypt: boolean, now: boolean): Verb {
  return {
    name,
    prepare: withSpare(encrypt),
    ask: (_scene, api) => api("POST /v1/volumes/{name}/delete", { name: spareName, now }),
    effect: (scene) => {
      const { volumes, deleted: kept } = scene.state;
      const found = offered(scene, spareName, volumes[spareName]?.sizeBytes ?? 0);
      if (found === "whole") return "absent";
      if (Object.keys(kept).length === (now ? 1 : 0)) return { half: "it has the wrong fate" };
      return found === "absent" ? "whole" : found;
    },
    refusedWhenDone: "not_found",
    spareData: (effect) => (effect === "whole" ? "gone" : "kept"),
  };
}

async function withDeleted(scene: VerbScene): Promise<void> {
  await withSpare(true)(scene);
  await scene.order((api) => api("POST /v1/volumes/{name}/delete", { name: spareName }));
}

/** Commands that restore a deleted volume with its data and key, or destroy it for good. */
const afterDeletion: readonly Verb[] = [
  {
    name: "volume undelete",
    prepare: withDeleted,
    ask: (_scene, api) => api("POST /v1/deleted-volumes/{volume}/restore", { volume: spareName }),
    effect: (scene) => {
      const { volumes, deleted: kept } = scene.state;
      const isKept = Object.keys(kept).length === 1;
      const isThere = volumes[spareName] !== undefined;
      if (isKept === isThere) return { half: `it is ${isKept ? "there twice" : "lost"}` };
      return offered(scene, spareName, volumes[spareName]?.sizeBytes ?? 0);
    },
    refusedWhenDone: "not_found",
    spareData: (effect) => (effect === "whole" ? "kept" : "gone"),
  },
  {
    name: "volume destroy",
    prepare: withDeleted,
    ask: (_scene, api) => api("POST /v1/deleted-volumes/{volume}/destroy", { volume: spareName }),
    effect: ({ state }) => (Object.keys(state.deleted).length === 1 ? "absent" : "whole"),
    refusedWhenDone: "not_found",
    spareData: () => "gone",
  },
];

const grownBytes = 256 * MiB;

const volumes: readonly Verb[] = [
  made("volume create", false),
  made("volume create --encrypt", true),
  {
    name: "volume resize",
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/resize", { name: volumeName, sizeBytes: grownBytes }),
    effect: (scene) => {
      const { sizeBytes } = scene.state.volumes[volumeName]!;
      const found = offered(scene, volumeName, sizeBytes);
      return found !== "whole" || sizeBytes === grownBytes ? found : "absent";
    },
  },
  {
    name: "volume resize --shrink",
    prepare: (scene) =>
      scene.order((api) =>
        api("POST /v1/volumes", { name: spareName, sizeBytes: extraBytes, copies: 2 }),
      ),
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/resize", {
        name: spareName,
        sizeBytes: extraBytes / 2,
        shrink: true,
      }),
    effect: (scene) => {
      const { sizeBytes } = scene.state.volumes[spareName]!;
      const found = offered(scene, spareName, sizeBytes);
      return found !== "whole" || sizeBytes === extraBytes / 2 ? found : "absent";
    },
  },
  {
    name: "volume rename",
    prepare: (scene) =>
      scene.order((api) =>
        api("POST /v1/volumes", { name: "before", sizeBytes: extraBytes, copies: 2 }),
      ),
    ask: (_scene, api) => api("POST /v1/volumes/{name}/rename", { name: "before", to: "after" }),
    effect: (scene) => {
      const [before, after] = ["before", "after"].map((name) =>
        offered(scene, name, scene.state.volumes[name]?.sizeBytes ?? 0),
      );
      if (before === "whole" && after === "absent") return "absent";
      if (before === "absent" && after === "whole") return "whole";
      return { half: `the two names are ${JSON.stringify([before, after])}` };
    },
  },
  {
    name: "volume set",
    ask: (_scene, api) => api("POST /v1/volumes/{name}/set", { name: volumeName, copies: 3 }),
    effect: ({ state, cluster }) => {
      if (state.volumes[volumeName]!.copies === 2) return "absent";
      const short = lackOfCopies(cluster);
      return short === null ? "whole" : { half: short };
    },
    isInFlight: ({ state }) => widenedVolumes(state).length > 0,
  },
  {
    name: "volume set --code",
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/set", { name: volumeName, code: "2+1", now: true }),
    effect: ({ state, cluster }) => {
      if (state.volumes[volumeName]!.dataFragments === undefined) return "absent";
      const isCoded = [...readExtents(cluster)].some(({ extent }) => extent.dataFragments === 2);
      const wrong = isCoded ? misplacedFragment(cluster) : "nothing is coded";
      return wrong === null ? "whole" : { half: wrong };
    },
    isInFlight: ({ cluster }) => !isCodingDone(cluster),
  },
  {
    name: "volume pin",
    ask: (scene, api) =>
      api("POST /v1/volumes/{name}/pin", { name: volumeName, brick: scene.asked }),
    effect: ({ state, cluster, asked }) => {
      const { pin } = state.volumes[volumeName]!;
      if (pin === undefined) return "absent";
      const lack = missingOnPin(cluster);
      return pin === asked && lack === null
        ? "whole"
        : { half: lack ?? `the pinned brick is ${pin}` };
    },
    isInFlight: ({ cluster }) => missingOnPin(cluster) !== null,
  },
  change("volume pin --off", {
    prepare: async (scene) => {
      await scene.order((api) =>
        api("POST /v1/volumes/{name}/pin", { name: volumeName, brick: scene.asked }),
      );
      await scene.cluster.until(() => missingOnPin(scene.cluster) === null);
      await scene.calm();
    },
    ask: (_scene, api) => api("POST /v1/volumes/{name}/pin", { name: volumeName }),
    isDone: ({ volumes }) => volumes[volumeName]!.pin === undefined,
  }),
  change("volume limit", {
    ask: (_scene, api) => api("POST /v1/volumes/{name}/limit", { name: volumeName, iops: 100 }),
    isDone: ({ volumes }) => volumes[volumeName]!.limits?.iops === 100,
  }),
  change("volume label", {
    ask: (_scene, api) =>
      api("POST /v1/volumes/{name}/label", { name: volumeName, set: { a: "1" } }),
    isDone: ({ volumes }) => volumes[volumeName]!.labels !== undefined,
  }),
  deleted("volume delete", false, false),
  deleted("volume delete --now, of an encrypted one", true, true),
  ...afterDeletion,
  erase(),
];

/** SCSI SANITIZE with CRYPTOGRAPHIC ERASE, which replaces the volume's key. */
function erase(): Verb {
  const keyOf = ({ state }: VerbScene) => state.volumes[spareName]!.keyDomain;
  return {
    name: "cryptographic erase",
    prepare: withSpare(true),
    ask: async (scene) => {
      const nexus = { initiatorPort: `${host},i,0x00023d000001`, targetPort: scene.asked };
      const start = {
        type: "sanitizeStart",
        nexus,
        allowUnrestrictedExit: false,
        method: "crypto",
      } as const;
      const volume = scene.cluster.volumeAt(scene.asked, spareName);
      const changed = await volume?.changeUnit(start);
      if (changed?.ok === true && changed.outcome === "done") return { ok: true, value: null };
      return { ok: false, fault: { code: "unavailable", message: JSON.stringify(changed) } };
    },
    // Key numbers start at 1 and are never reused, so any other number means a new key.
    effect: (scene) => (keyOf(scene) === 1 ? "absent" : "whole"),
    isInFlight: ({ state }) => {
      // Right after a restart, a brick's state may predate the volume.
      const volume = state.volumes[spareName];
      return volume === undefined || (state.units[volume.uuid]?.sanitize ?? null) !== null;
    },
    spareData: (effect) => (effect === "whole" ? "erased" : "kept"),
  };
}

function joins(name: string, role: { spare: boolean; witness?: true }): Verb {
  return {
    name,
    prepare: async (scene) => {
      await scene.cluster.submit({
        type: "addJoinToken",
        id: tokenId,
        hash: tokenHash,
        lifeMs: hourMs,
      });
      scene.subject = scene.cluster.bricks.length + 1;
    },
    // The token ends when its brick has started.
    refusedWhenDone: "not_found",
    // Like `endisk brick --join`: the new brick runs once it has its number.
    ask: async ({ subject, cluster, asked }) => {
      const details = { ...cluster.factsOf(subject), ...role };
      const told = await joiningAt(cluster.node(asked)).join(tokenId, details, "10.0.0.9");
      if (told.ok && told.value.number !== subject) throw new Error("the brick has two numbers");
      if (told.ok && !cluster.bricks.includes(subject)) cluster.admit(subject);
      return told;
    },
    effect: ({ state, subject, cluster }) => {
      const brick = state.bricks[subject];
      if (brick === undefined) return "absent";
      if (brick.status === "joining" && !cluster.bricks.includes(subject)) return "begun";
      if (brick.spare !== role.spare || brick.witness !== role.witness) {
        return { half: "it forgot whether it is a spare or a witness" };
      }
      return isReachable(brick) ? "whole" : { half: `the new brick is ${brick.status}` };
    },
  };
}

const four = { bricks: 4 };

function drains(name: string, subjectOf: (scene: VerbScene) => BrickNumber): Verb {
  return {
    name,
    cluster: four,
    prepare: async (scene) => {
      scene.subject = subjectOf(scene);
    },
    ask: (scene, api) => api("POST /v1/bricks/{number}/drain", { number: scene.subject }),
    effect: ({ state, subject }) =>
      state.bricks[subject]!.status === "draining" ? "whole" : "absent",
  };
}

const slowPieces = 120;

async function drainAndRemove(scene: VerbScene, api: Api) {
  const drained = await api("POST /v1/bricks/{number}/drain", { number: scene.subject });
  if (!drained.ok && drained.fault.code !== "conflict") return drained;
  return removeWhenEmpty(scene, api);
}

/**
 * Retries the removal until the brick is drained, as `endisk status` advises. That takes longer
 * after a power cut, because restarted bricks check their chunks again.
 */
async function removeWhenEmpty(scene: VerbScene, api: Api) {
  const { subject, cluster } = scene;
  for (let asks = 0; ; asks += 1) {
    const removed = await api("POST /v1/bricks/{number}/remove", { number: subject });
    if (removed.ok) {
      const others = cluster.bricks.filter((brick) => brick !== subject);
      const doRun = others.every((brick) => cluster.nodes.has(brick));
      const short = doRun ? await shortWithout(scene) : null;
      if (short !== null) throw new Error(`removed too early: ${short}`);
      return removed;
    }
    // The operator gives up after `removalsMax` refusals.
    if (removed.fault.code !== "conflict" || asks >= removalsMax) return removed;
    await pause(scene, askAgainMs);
  }
}

/** Switches the removed brick's machine off, and describes any data that then lacks copies. */
async function shortWithout(scene: VerbScene): Promise<string | null> {
  const { cluster, subject } = scene;
  cluster.dismiss(subject);
  const short = lackOfCopies(cluster);
  if (short !== null) return short;
  // Wait for the failover of shards whose primary lost power.
  for (let looks = 0; lackOfPrimaries(cluster) !== null; looks += 1) {
    if (looks === ledLooksMax) return lackOfPrimaries(cluster);
    await pause(scene, askAgainMs);
  }
  return lackOfCopies(cluster);
}

function isRemoved({ state, subject }: VerbScene): Effect {
  return state.bricks[subject]!.status === "removed" ? "whole" : "absent";
}

/** Loses a brick's machine and all its data. */
async function lose(scene: VerbScene): Promise<void> {
  scene.subject = scene.cluster.otherThan(scene.leader, scene.gateway, scene.asked);
  scene.cluster.dismiss(scene.subject);
  await scene.cluster.until(() => !isReachable(scene.state.bricks[scene.subject]));
  await scene.calm();
}

async function addSpare(scene: VerbScene): Promise<BrickNumber> {
  const spare = await scene.cluster.join({ spare: true });
  await scene.calm();
  return spare;
}

const bricks: readonly Verb[] = [
  joins("brick --join", { spare: false }),
  joins("brick --join --spare", { spare: true }),
  joins("brick --join --witness", { spare: true, witness: true }),
  {
    name: "brick use",
    prepare: async (scene) => {
      scene.subject = await addSpare(scene);
    },
    ask: (scene, api) => api("POST /v1/bricks/{number}/use", { number: scene.subject }),
    effect: ({ state, subject }) => (state.bricks[subject]!.spare ? "absent" : "whole"),
  },
  drains("brick drain, of the gateway", ({ gateway }) => gateway),
  drains("brick drain, of the leader", ({ leader }) => leader),
  {
    name: "brick drain, and remove",
    // Copying is throttled, so the map replicas leave the brick long before its chunks do.
    cluster: { ...four, copyBytesPerSecondMax: slowCopies },
    prepare: async (scene) => {
      scene.subject = scene.gateway;
      await scene.load.fill(scene.gateway, volumeName, slowPieces);
    },
    ask: drainAndRemove,
    effect: ({ state, subject }) => {
      const { status } = state.bricks[subject]!;
      if (status === "draining") return "begun";
      return status === "removed" ? "whole" : "absent";
    },
  },
  {
    name: "brick drain --cancel",
    cluster: { ...four, copyBytesPerSecondMax: slowCopies },
    prepare: async (scene) => {
      scene.subject = scene.gateway;
      await scene.load.fill(scene.gateway, volumeName, slowPieces);
      await scene.order((api) => api("POST /v1/bricks/{number}/drain", { number: scene.subject }));
    },
    ask: (scene, api) =>
      api("POST /v1/bricks/{number}/drain", { number: scene.subject, cancel: true }),
    effect: ({ state, subject }) => (state.bricks[subject]!.status === "up" ? "whole" : "absent"),
    refusedWhenDone: "conflict",
  },
  {
    name: "brick remove",
    cluster: { ...four, encrypt: true },
    prepare: async (scene) => {
      scene.subject = scene.gateway;
      await scene.order((api) => api("POST /v1/bricks/{number}/drain", { number: scene.subject }));
      await scene.calm();
      scene.gateway = scene.cluster.volumeHolder(volumeName) ?? scene.leader;
    },
    ask: (scene, api) => api("POST /v1/bricks/{number}/remove", { number: scene.subject }),
    askAgain: removeWhenEmpty,
    effect: isRemoved,
  },
  {
    name: "brick remove --lost",
    cluster: four,
    prepare: lose,
    ask: (scene, api) =>
      api("POST /v1/bricks/{number}/remove", { number: scene.subject, lost: true }),
    effect: isRemoved,
  },
  {
    name: "brick remove --lost, with a spare",
    cluster: four,
    prepare: async (scene) => {
      await addSpare(scene);
      await lose(scene);
    },
    ask: (scene, api) =>
      api("POST /v1/bricks/{number}/remove", { number: scene.subject, lost: true }),
    effect: (scene) => {
      const isSpare = Object.values(scene.state.bricks).some(({ spare }) => spare);
      const effect = isRemoved(scene);
      if (isSpare === (effect === "absent")) return effect;
      return { half: isSpare ? "the spare did not take its place" : "the spare is used" };
    },
  },
];

/** Raises the cluster's feature level, after all bricks have restarted with the next build. */
function upgrade(): Verb {
  const builds = new Map<BrickNumber, FeatureLevels>();
  const restart = ({ cluster }: VerbScene, brick: BrickNumber) => {
    builds.set(brick, nextBuild);
    cluster.crash(brick);
    cluster.start(brick);
  };
  return {
    name: "upgrade",
    cluster: { levelsOf: (brick) => builds.get(brick) ?? previousBuild },
    prepare: async (scene) => {
      for (const brick of [...scene.cluster.nodes.keys()]) {
        restart(scene, brick);
        await scene.calm();
      }
    },
    ask: (_scene, api) => api("POST /v1/upgrade/finish"),
    effect: ({ state }) => (state.level === nextBuild.newest ? "whole" : "absent"),
  };
}

/** Builds the list anew for each run, because some commands keep state. */
function verbs(): readonly Verb[] {
  const backups = [...backupVerbs(), restoreVerb(), acceptLossVerb()];
  const ofCluster = [...bricks, rotationVerb, upgrade()];
  const ofAccess = [...access, ...accountVerbs, ...projectVerbs, ...receiverVerbs, joinToken()];
  return [...ofAccess, ...volumes, ...snapshotVerbs, ...backups, ...ofCluster];
}

export const verbNames: readonly string[] = verbs().map(({ name }) => name);

export function verbOf(name: string): Verb {
  const verb = verbs().find((candidate) => candidate.name === name);
  if (verb === undefined) throw new Error(`there is no verb "${name}"`);
  return verb;
}
