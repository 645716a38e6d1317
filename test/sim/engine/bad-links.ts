import { domainsOf } from "../../../brick/cluster/placement/failure-domain.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, sectorsPerGrain } from "../../../brick/sizes.ts";
import type { PacketDials } from "../platform/sim-paths.ts";
import { setLinks, soundLink } from "../testing/bad-links.ts";
import { apiAt } from "../testing/sim-api.ts";
import type { Client } from "./client.ts";
import type { DialGroup } from "./fault-dials.ts";
import {
  dispensableMachines,
  type OneMachineDeps,
  pauseMsMax,
  pollMs,
  serves,
  untilInOrder,
} from "./one-machine.ts";
import { patiently, pause, rest, type Scene } from "./scene.ts";

/** The share of runs with bad links, and the share of those faults that are checked. */
const runShare = 0.6;
const checkedShare = 0.6;
const everyMsMax = 120_000;
const lastsMsMax = 30_000;

/**
 * Makes links lose large packets, or many. Some of these faults hit any links amid other faults.
 * The rest hit all links of one machine of a cluster that is in order, while other faults pause:
 * then status must name the cause, and the other machines must serve, both within 15 s.
 */
export class BadLinks {
  readonly counts = { badLinks: 0, badLinksChecked: 0 };
  readonly #scene: Scene;
  readonly #deps: OneMachineDeps;

  constructor(scene: Scene, deps: OneMachineDeps) {
    this.#scene = scene;
    this.#deps = deps;
  }

  async run(run: { seed: number; hours: number; dials: readonly DialGroup[] }, client: Client) {
    const prng = new Prng(run.seed + 0.90625 * 2 ** 32);
    if (!run.dials.includes("links") || !prng.chance(runShare)) return;
    const everyMs = Math.min(everyMsMax, (run.hours * 3_600_000) / 2);
    await rest(this.#scene, (everyMs / 2) * prng.unit());
    while (this.#scene.working()) {
      const fault = prng.chance(0.5) ? { losesLarge: true } : { packetLoss: prng.pick([0.2, 0.3]) };
      if (prng.chance(checkedShare)) {
        await this.#deps.convergence.holdOff(() => this.#spoilMachine(prng, fault, client));
      } else this.#spoilAny(prng, fault);
      await rest(this.#scene, lastsMsMax * prng.unit());
      this.#scene.cluster.world.network.setEvery(soundLink);
      await rest(this.#scene, everyMs * (1 + prng.unit()));
    }
  }

  #spoilAny(prng: Prng, fault: Partial<PacketDials>): void {
    const { cluster } = this.#scene;
    const peers = cluster.bricks.filter(() => prng.chance(0.7));
    const ways = prng.pick(["both", "in", "out"] as const);
    setLinks(cluster, prng.pick(cluster.bricks), fault, { peers, ways });
    this.counts.badLinks += 1;
  }

  async #spoilMachine(prng: Prng, fault: Partial<PacketDials>, client: Client): Promise<void> {
    const scene = this.#scene;
    const { cluster } = scene;
    if (!(await untilInOrder(scene, this.#deps))) return;
    const [sick, domainOf] = [
      prng.pick(dispensableMachines(scene, this.#deps)),
      domainsOf(cluster.state).of,
    ];
    const peers = cluster.bricks.filter((brick) => !sick.includes(brick));
    for (const brick of sick) setLinks(cluster, brick, fault, { peers });
    this.counts.badLinks += 1;
    // With a single other failure domain, nobody can tell which side is at fault.
    if (new Set(peers.map(domainOf)).size < 2) return;
    const { clock } = cluster.world;
    const endMs = clock.nowMs + pauseMsMax;
    let [isNamed, isServed] = [false, false];
    while (!isServed && clock.nowMs < endMs && scene.working()) {
      // Only large messages show a small MTU.
      for (const brick of isNamed ? [] : sick) {
        const volume = cluster.volumeAt(brick);
        if (volume !== undefined) void client.write(volume, 0, sectorsPerGrain, false);
      }
      await pause(scene, 2 * pollMs);
      isNamed ||= await this.#names(prng.pick(peers), sick);
      isServed = isNamed && (await serves(scene, prng.pick(peers), client));
    }
    if (!scene.working()) return;
    this.counts.badLinksChecked += 1;
    if (clock.nowMs < endMs) return;
    const what = isNamed ? `bricks ${peers} do not serve` : "status does not say so";
    scene.violation(`the links of ${sick} have ${JSON.stringify(fault)}, and ${what} in time`);
  }

  async #names(asked: BrickNumber, sick: readonly BrickNumber[]): Promise<boolean> {
    const node = this.#scene.cluster.nodes.get(asked);
    const reply = node && (await patiently(this.#scene, asked, apiAt(node)("GET /v1/status")));
    const problems = reply?.ok ? reply.value.health.problems : [];
    const named = problems.filter(({ code }) => code === "network_faulty");
    const wrong = named.find(({ subject }) => !sick.some((brick) => subject === `brick ${brick}`));
    if (wrong)
      this.#scene.violation(`the links of ${sick} are bad, but status says: ${wrong.what}`);
    return named.length > 0;
  }
}
