import assert from "node:assert/strict";
import { isSynchronous, type MirrorMode } from "../../../../brick/cluster/records/mirrors.ts";
import { Prng } from "../../../../brick/platform/prng.ts";
import { MiB } from "../../../../brick/sizes.ts";
import { allModes, MirrorScene, name, type Settings, settingsFor } from "./mirror-scene.ts";
import { RandomFaults } from "./random-faults.ts";
import type { SimSite } from "./two-sites.ts";

const faultyMs = 25_000;
/** After timeouts in a row, a mirror pauses for up to five minutes before it protects again. */
const catchUpMsMax = 400_000;

export function modeOf(seed: number): MirrorMode {
  return allModes[seed % allModes.length]!;
}

/**
 * One random history of two sites. Hosts work and faults strike, while an operator does one thing
 * after another. In the end the faults stop, and the sites must become equal.
 */
export class RandomHistory {
  readonly #scene: MirrorScene;
  readonly #prng: Prng;
  readonly #log: string[] = [];
  readonly #faults: RandomFaults;
  readonly #pace: { hosts: number; pauseMsMax: number };
  /** The site that the operator regards as the primary. */
  #primary: SimSite;
  readonly #snapshots = new Map<SimSite, string>();

  private constructor(scene: MirrorScene) {
    this.#scene = scene;
    this.#prng = scene.sites.prng.fork();
    this.#primary = scene.bern;
    this.#pace = { hosts: this.#prng.between(2, 6), pauseMsMax: this.#prng.pick([100, 400]) };
    this.#faults = new RandomFaults(scene, (what) => this.#note(what));
  }

  /** Rejects with the events so far if a promise is broken. */
  static async run(seed: number): Promise<void> {
    const prng = new Prng(seed + 2 ** 32);
    const memory = { mirrorBufferBytes: 4 * MiB };
    const scene = await MirrorScene.prepare({ seed, memory, encrypt: prng.chance(0.25) });
    const [lossChance, reorderChance] = [prng.pick([0, 0, 0.01]), prng.pick([0, 0.1])];
    const delayMs = prng.pick([1, 5, 25]);
    Object.assign(scene.dials, { delayMs, lossChance, reorderChance, duplicateChance: 0.01 });
    await scene.fill();
    await scene.create(modeOf(seed), anySettings(modeOf(seed), prng));
    const history = new RandomHistory(scene);
    await history.#run().catch((cause) => {
      throw new Error(`${cause?.message}\n${history.#log.join("\n")}`, { cause });
    });
  }

  async #run(): Promise<void> {
    const [scene, prng] = [this.#scene, this.#prng];
    scene.startLoad(this.#primary, this.#pace);
    await scene.until(() => scene.record(scene.oslo)?.members[1]?.isCopied === true);
    const chosen = Object.keys(this.#actions).filter(() => prng.chance(0.6));
    for (const endMs = scene.nowMs + faultyMs; scene.nowMs < endMs;) {
      await scene.sites.run(prng.unit() * prng.pick([200, 2000]));
      const action = chosen.length > 0 && prng.chance(0.3) ? prng.pick(chosen) : null;
      this.#note(action ?? "a snapshot at the secondary");
      if (action === null) await scene.checkSnapshot(this.#secondary);
      else await this.#actions[action]!();
    }
    this.#note("no more faults");
    this.#faults.isActive = false;
    await scene.stopLoad(this.#secondary);
    await scene.stopLoad(this.#primary);
    await scene.until(() => this.#faults.isOver);
    for (const end of scene.sites.link.connections) end.extraDelayMs = 0;
    await scene.checkEqual(this.#primary, catchUpMsMax);
    for (const { state } of [scene.bern, scene.oslo]) {
      const own = state.snapshots.filter(({ name }) => name.startsWith("mirror-"));
      assert.ok(own.length <= 2, `the mirror has left ${own.length} snapshots`);
    }
  }

  get #secondary(): SimSite {
    return this.#scene.sites.otherThan(this.#primary);
  }

  #note(what: string): void {
    this.#log.push(`${this.#scene.nowMs.toFixed(1)} ms: ${what}`);
  }

  readonly #actions: Record<string, () => Promise<unknown>> = {
    "the primary site is lost": async () => {
      const [scene, lost] = [this.#scene, this.#primary];
      const release = this.#faults.reserve(lost);
      if (release === null) return;
      lost.crash();
      await scene.failOver(this.#secondary, true);
      this.#serveHostsAt(this.#secondary);
      await scene.sites.run(this.#prng.between(0, 2000));
      for (const brick of lost.cluster.bricks) lost.cluster.start(brick);
      release();
      await this.#endSplitBrain();
    },
    "a failover is forced while the primary runs": async () => {
      await this.#scene.failOver(this.#secondary, true);
      this.#serveHostsAt(this.#secondary);
      await this.#endSplitBrain();
    },
    "a planned failover": async () => {
      const [scene, site] = [this.#scene, this.#secondary];
      await scene.stopLoad(site);
      await site.ask((api) => api("POST /v1/mirrors/{name}/failover", { name, force: false }));
      // A command without a reply may still be committed. A later one settles that.
      await scene.snapshot(site);
      // Faults may last until both sites give it up.
      const isSettled = (at: SimSite) => scene.record(at)!.task === null;
      await scene.until(() => isSettled(site) && isSettled(this.#primary));
      if (scene.record(this.#primary)!.role === "primary") return;
      await scene.finishFailover(site, false);
      this.#serveHostsAt(site);
    },
    "the primary is demoted": async () => {
      const scene = this.#scene;
      await scene.demote(this.#primary);
      const site = this.#prng.pick([scene.bern, scene.oslo]);
      await scene.stopLoad(site);
      await site.order((api) => api("POST /v1/mirrors/{name}/failover", { name, force: true }));
      await scene.finishFailover(site, false, this.#primary);
      this.#serveHostsAt(site);
    },
    "a snapshot at the primary": async () => {
      this.#snapshots.set(this.#primary, await this.#scene.snapshot(this.#primary));
    },
    "a rollback": async () => {
      const snapshot = this.#snapshots.get(this.#primary);
      if (snapshot === undefined) return;
      await this.#scene.rollBack(this.#primary, this.#prng.pick(["data", "log"]), snapshot);
      this.#serveHostsAt(this.#primary);
    },
    "a volume grows": () => {
      const sizeBytes = this.#primary.state.volumes.log!.sizeBytes + MiB;
      const wanted = { name: "log", sizeBytes };
      return this.#primary.ask((api) => api("POST /v1/volumes/{name}/resize", wanted));
    },
    "a third volume joins or leaves": async () => {
      const site = this.#primary;
      const uuid = this.#scene.record(site)!.members[2]?.uuid;
      const third = Object.values(site.state.volumes).find((volume) => volume.uuid === uuid);
      if (third !== undefined) {
        await this.#trySet({ remove: [third.name] });
        // A site that takes over before it has heard of this still mirrors a volume of that name.
        const wanted = { name: third.name, to: `v${site.newId().slice(0, 8)}` };
        return site.ask((api) => api("POST /v1/volumes/{name}/rename", wanted));
      }
      const joining = `v${site.newId().slice(0, 8)}`;
      await site.createVolume(joining, { sizeBytes: MiB });
      return this.#trySet({ add: [joining] });
    },
    "the mode changes": () => this.#trySet(anySettings(this.#prng.pick(allModes), this.#prng)),
  };

  #trySet(settings: Settings): Promise<unknown> {
    return this.#primary.ask((api) => api("POST /v1/mirrors/{name}/set", { ...settings, name }));
  }

  #serveHostsAt(site: SimSite): void {
    this.#primary = site;
    this.#scene.startLoad(site, this.#pace);
  }

  /** Mostly the old primary is demoted. Sometimes the operator prefers its data. */
  async #endSplitBrain(): Promise<void> {
    const [scene, older] = [this.#scene, this.#secondary];
    await scene.sites.run(this.#prng.pick([0, 500, 3000]));
    if (this.#prng.chance(0.75)) return scene.demote(older);
    this.#note("the new primary is demoted");
    await scene.until(() => scene.record(older)!.role === "fenced");
    await scene.demote(this.#primary);
    await scene.failOver(older, true);
    this.#serveHostsAt(older);
  }
}

function anySettings(mode: MirrorMode, prng: Prng): Settings {
  if (!isSynchronous(mode)) return settingsFor(mode);
  const patience = prng.chance(0.3)
    ? { strict: true }
    : { strict: false, timeoutSeconds: prng.pick([2, 10]) };
  return { ...settingsFor(mode), ...patience };
}
