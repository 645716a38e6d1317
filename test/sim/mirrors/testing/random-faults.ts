import type { Prng } from "../../../../brick/platform/prng.ts";
import { type BrickNumber, KiB, MiB } from "../../../../brick/sizes.ts";
import type { SiteDials } from "../../platform/sim-site-network.ts";
import type { MirrorScene } from "./mirror-scene.ts";
import type { SimSite } from "./two-sites.ts";

/** Shorter than a lease, longer than the silence limit, and longer than any timeout in use. */
const outagesMs = [150, 150, 1500, 5000, 12_000];

/** Makes bricks, sites and the link fail at random. Each fault ends by itself. */
export class RandomFaults {
  /** While false, no new fault begins. */
  isActive = true;
  readonly #scene: MirrorScene;
  readonly #prng: Prng;
  readonly #note: (what: string) => void;
  /** The sites and dials that have a fault now. */
  readonly #busy = new Set<SimSite | string>();

  constructor(scene: MirrorScene, note: (what: string) => void) {
    this.#scene = scene;
    this.#prng = scene.sites.prng.fork();
    this.#note = note;
    // Each history has its own mixture of faults.
    const share = this.#prng.pick([0.2, 0.5, 1]);
    const chosen = Object.keys(this.#faults).filter(() => this.#prng.chance(share));
    if (chosen.length > 0) this.#keepFailing(chosen, this.#prng.pick([1500, 4000, 8000]));
  }

  get isOver(): boolean {
    return this.#busy.size === 0;
  }

  /** Keeps faults away from a site until the returned function is called. Null if it has one. */
  reserve(site: SimSite): (() => void) | null {
    if (this.#busy.has(site)) return null;
    this.#busy.add(site);
    return () => this.#busy.delete(site);
  }

  #keepFailing(chosen: readonly string[], everyMs: number): void {
    const prng = this.#prng;
    const { sites, bern, oslo } = this.#scene;
    sites.after(2 * everyMs * prng.unit(), () => {
      if (!this.isActive) return;
      const [fault, site] = [prng.pick(chosen), prng.pick([bern, oslo])];
      const brick = prng.chance(0.7) ? this.#scene.servingBrick(site) : prng.between(1, 3);
      if (!this.#busy.has(site)) {
        const forMs = prng.pick(outagesMs);
        this.#note(`${fault} (${site.name} ${brick}, ${forMs} ms)`);
        this.#faults[fault]!(site, brick, forMs);
      }
      this.#keepFailing(chosen, everyMs);
    });
  }

  readonly #faults: Record<string, (site: SimSite, brick: BrickNumber, forMs: number) => void> = {
    "a brick loses power": (site, brick, forMs) => {
      site.crash([brick]);
      this.#endAfter(site, forMs, () => site.cluster.start(brick));
    },
    "a site loses power": (site, _brick, forMs) => {
      site.crash();
      this.#endAfter(site, forMs, () => {
        for (const brick of site.cluster.bricks) site.cluster.start(brick);
      });
    },
    "a brick freezes": (site, brick, forMs) => {
      site.cluster.world.machine(brick).freeze(forMs);
      this.#endAfter(site, forMs, () => {});
    },
    "a brick is cut off from its own site": (site, brick, forMs) => {
      const { world, bricks } = site.cluster;
      world.network.partition([brick], bricks.toSpliced(bricks.indexOf(brick), 1));
      this.#endAfter(site, forMs, () => world.network.heal());
    },
    "a disk is slow": (site, brick, forMs) => {
      const { dials } = site.cluster.world.machine(brick).disk;
      dials.slowness = 100;
      this.#endAfter(site, forMs, () => Object.assign(dials, { slowness: 1 }));
    },
    "messages within a site are reordered": (site, _brick, forMs) => {
      const { network } = site.cluster.world;
      network.setEvery({ reorderChance: 0.3 });
      this.#endAfter(site, forMs, () => network.setEvery({ reorderChance: 0 }));
    },
    "the mirror moves to another brick": (site, brick) => {
      const [node] = site.awake;
      const volume = node?.volumes.open("log");
      if (volume !== undefined) void site.start(() => volume.moveTo((brick % 3) + 1), node);
    },
    "the link is cut": (_site, _brick, forMs) => this.#turn("isCut", true, forMs),
    "UDP is blocked": (_site, _brick, forMs) => this.#turn("isUdpBlocked", true, forMs),
    "the MTU shrinks": (_site, _brick, forMs) => this.#turn("mtuBytes", 1200, forMs),
    "packets are lost": (_site, _brick, forMs) => this.#turn("lossChance", 0.1, forMs),
    "the link is slow": (_site, _brick, forMs) =>
      this.#turn("bytesPerSecond", this.#prng.pick([100 * KiB, MiB]), forMs),
    "connections are reset": (site) => {
      for (const end of this.#endsAt(site)) end.reset();
    },
    "connections are delayed": (site) => {
      for (const end of this.#endsAt(site)) end.extraDelayMs = this.#prng.between(100, 2500);
    },
  };

  #endsAt({ name }: SimSite) {
    return [...this.#scene.sites.link.connections].filter(({ port }) => port.site === name);
  }

  #turn<Dial extends keyof SiteDials>(dial: Dial, value: SiteDials[Dial], forMs: number): void {
    if (this.#busy.has(dial)) return;
    const { dials } = this.#scene;
    const before = dials[dial];
    dials[dial] = value;
    this.#endAfter(dial, forMs, () => Object.assign(dials, { [dial]: before }));
  }

  #endAfter(what: SimSite | string, forMs: number, end: () => void): void {
    this.#busy.add(what);
    this.#scene.sites.after(forMs, () => {
      end();
      this.#busy.delete(what);
    });
  }
}
