import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { askedCount, sized } from "../../tiers/run-size.ts";
import { apiAt } from "../testing/sim-api.ts";
import { MirrorScene, name, small } from "./testing/mirror-scene.ts";
import type { SimSite } from "./testing/two-sites.ts";

/**
 * Cuts the power of either site before a step of an operator's command: a change on its disk, or a
 * message to the other site. Afterwards the command must be whole or absent at both sites, its
 * reply must be true, and asking again must complete it. `ENDISK_TEST_SIZE=1000` tries every step.
 */
const cutsMax = askedCount ?? sized({ gate: 1, release: 4 });
const outagesMs = [150, 5000];
/** Longer than the silence limit and the longest pause between two tries. */
const settleMs = 11_000;

type SiteName = "bern" | "oslo";

interface Verb {
  readonly at: SiteName;
  /** The site that does most of the work, if that is the other one. */
  readonly victim?: SiteName;
  prepare(scene: MirrorScene): Promise<unknown>;
  ask(api: Api): Promise<AdminReply<unknown>>;
  /** The `shapeOf` the mirror when the command is complete. */
  readonly whole: RegExp;
  /** Checks the data when the command is complete. */
  check(scene: MirrorScene): Promise<unknown>;
}

async function mirrored(scene: MirrorScene): Promise<void> {
  await scene.create("local-sync");
  await scene.untilInSync();
  await scene.fill();
}

const create: Verb = {
  at: "bern",
  prepare: (scene) => scene.fill(),
  ask: (api) =>
    api("POST /v1/mirrors", {
      name,
      to: "oslo",
      volumes: ["data", "log"],
      mode: "remote-sync",
      id: "1".repeat(32),
    }),
  whole: /^primary remote-sync 2, secondary remote-sync 2, 2 volumes$/,
  check: (scene) => scene.checkEqual(),
};

const offered = { name: "bern", volumes: ["data", "log"] };
const offer: Verb = {
  at: "oslo",
  prepare: async ({ oslo }) => {
    for (const volume of offered.volumes) await oslo.createVolume(volume, { sizeBytes: MiB });
  },
  ask: (api) => api("POST /v1/sites/{name}/offer", offered),
  whole: /^none, none, 2 volumes, 2 offered$/,
  check: (scene) => scene.create("async").then(() => scene.untilInSync()),
};

const verbs: Record<string, Verb> = {
  offer,
  "offer --withdraw": {
    at: "oslo",
    prepare: (scene) => offer.prepare(scene).then(() => scene.oslo.order(offer.ask)),
    ask: (api) => api("POST /v1/sites/{name}/offer", { ...offered, withdraw: true }),
    whole: /^none, none, 2 volumes$/,
    check: (scene) => assert.rejects(scene.create("async"), /has a volume data already/),
  },
  create,
  "create that adopts": {
    ...create,
    victim: "oslo",
    prepare: async (scene) => {
      await scene.fill();
      await scene.oslo.createVolume("log", { sizeBytes: MiB });
      await scene.oslo.write("log", 0, Buffer.alloc(grainBytes, 9));
      await scene.oslo.call("POST /v1/sites/{name}/offer", { name: "bern", volumes: ["log"] });
    },
    check: async (scene) => {
      await scene.checkEqual();
      const [kept, ...more] = scene.oslo.state.snapshots;
      assert.deepEqual([(await scene.oslo.readSnapshot(kept!.id, "log", [0]))[0], more], [9, []]);
    },
  },
  set: {
    at: "bern",
    prepare: (scene) => mirrored(scene).then(() => scene.bern.createVolume("third")),
    ask: (api) => api("POST /v1/mirrors/{name}/set", { name, mode: "remote-sync", add: ["third"] }),
    whole: /^primary remote-sync 3, secondary remote-sync 3, 3 volumes$/,
    check: (scene) => scene.checkEqual(),
  },
  failover: {
    at: "oslo",
    prepare: mirrored,
    ask: (api) => api("POST /v1/mirrors/{name}/failover", { name }),
    whole: /^secondary local-sync 2, primary local-sync 2,/,
    check: (scene) =>
      scene.finishFailover(scene.oslo, false).then(() => scene.checkEqual(scene.oslo)),
  },
  "failover --force": {
    at: "oslo",
    prepare: mirrored,
    ask: (api) => api("POST /v1/mirrors/{name}/failover", { name, force: true }),
    whole: /^fenced local-sync 2, primary local-sync 2,/,
    check: async (scene) => {
      await scene.finishFailover(scene.oslo, true);
      await scene.demote(scene.bern);
      await scene.checkEqual(scene.oslo);
    },
  },
  demote: {
    at: "bern",
    prepare: mirrored,
    ask: (api) => api("POST /v1/mirrors/{name}/demote", { name }),
    whole: /^secondary local-sync 2, secondary local-sync 2,/,
    check: (scene) => scene.failOver(scene.oslo, false),
  },
  delete: {
    at: "bern",
    prepare: mirrored,
    ask: (api) => api("POST /v1/mirrors/{name}/delete", { name }),
    whole: /^none, none, 2 volumes$/,
    check: async (scene) => {
      assert.deepEqual([scene.bern.state.snapshots, scene.oslo.state.snapshots], [[], []]);
      await scene.checkCrashState(scene.oslo);
    },
  },
};

/** Each site's role, mode and number of members, and the number of volumes and offers in oslo. */
function shapeOf(scene: MirrorScene): string {
  const shapes = [scene.bern, scene.oslo].map((site) => {
    const mirror = scene.record(site);
    if (mirror === undefined) return "none";
    const { role, settings, members, task, isConsistent } = mirror;
    const isCopied = members.every(({ isCopied }) => isCopied);
    const unfinished = task ?? (isConsistent && isCopied ? "" : "resyncing");
    return `${role} ${settings.mode} ${members.length}${unfinished}`;
  });
  const { volumes, sites } = scene.oslo.state;
  const { length } = Object.values(sites).flatMap(({ offers = {} }) => Object.keys(offers));
  return `${shapes.join(", ")}, ${Object.keys(volumes).length} volumes${length > 0 ? `, ${length} offered` : ""}`;
}

/** Counts the site's steps, and cuts its power before the given one. */
function watchSteps(scene: MirrorScene, site: SimSite, cutStep: number): { count: number } {
  const steps = { count: 0 };
  const meet = () => {
    steps.count += 1;
    if (steps.count !== cutStep) return;
    site.crash();
    scene.sites.after(outagesMs[cutStep % outagesMs.length]!, () => site.cluster.start(1));
  };
  site.cluster.world.onChange = meet;
  scene.sites.link.tamper = (from, message) => {
    if (from.port.site === site.name) meet();
    return [message];
  };
  return steps;
}

/** Step 0 cuts nothing. Returns the number of steps until the command was whole. */
async function runWithCut(verb: Verb, victim: SiteName, step: number): Promise<number> {
  const scene = await MirrorScene.prepare(small);
  const { sites } = scene;
  await verb.prepare(scene);
  const absent = shapeOf(scene);
  const isWhole = () => verb.whole.test(shapeOf(scene));
  const steps = watchSteps(scene, scene[victim], step);
  const asked = scene[verb.at].start((node) => verb.ask(apiAt(node)));
  if (step === 0) return scene.until(isWhole).then(() => steps.count);
  await scene.until(() => steps.count >= step);
  const reply = await sites.complete(asked);
  await scene.until(() => scene[victim].awake.length > 0);
  await sites.run(1000);
  if (shapeOf(scene) === absent) await sites.run(settleMs);
  const isAbsent = shapeOf(scene) === absent;
  const isRefused = reply?.ok === false && reply.fault.code !== "unavailable";
  assert.ok(isAbsent ? reply?.ok !== true : !isRefused, `the reply was ${JSON.stringify(reply)}`);
  if (isAbsent) await scene[verb.at].order(verb.ask);
  await scene.until(isWhole, 30_000);
  await verb.check(scene);
  return steps.count;
}

for (const [command, verb] of Object.entries(verbs)) {
  for (const victim of sized<SiteName[]>({
    gate: [verb.victim ?? verb.at],
    release: ["bern", "oslo"],
  })) {
    test(`mirror ${command} is whole or absent after a power cut in ${victim}`, async (t) => {
      const stepCount = await runWithCut(verb, victim, 0);
      // An offer takes no step at the other site, so there is nothing to cut there.
      assert.ok(stepCount > 0 || victim !== (verb.victim ?? verb.at), "no step was seen");
      const stride = Math.max(1, Math.ceil(stepCount / cutsMax));
      t.diagnostic(`${stepCount} steps, in strides of ${stride}`);
      for (let step = Math.ceil(stride / 2); step <= stepCount; step += stride) {
        await runWithCut(verb, victim, step).catch((cause) => {
          throw new Error(`before step ${step}: ${cause.message}`, { cause });
        });
      }
    });
  }
}
