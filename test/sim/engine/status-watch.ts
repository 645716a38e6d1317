import { fragmentName, fragmentsMax } from "../../../brick/chunk/fragment.ts";
import { Branches } from "../../../brick/cluster/branches.ts";
import { redundancyOf } from "../../../brick/cluster/placement/redundancy.ts";
import { isComplete } from "../../../brick/map/replica/replica.ts";
import { type Extent, hasChunk } from "../../../brick/map/table/grain.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { linkReportMsMax } from "../../../brick/rpc/relay.ts";
import { type BrickNumber, sectorBytes } from "../../../brick/sizes.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { BrickStopped } from "../platform/sim-clock.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";
import { isRead } from "./copies.ts";
import { ListedCopies } from "./listed-copies.ts";
import { choosePortal, type Place, patiently, pause, type Scene } from "./scene.ts";

/**
 * Checks that `endisk status` is accurate. The simulator sees what no brick can: which bricks
 * really have a chunk, and which links are broken. Twice a second it records which guarantees are
 * breached, and meanwhile it requests the status from random bricks.
 *
 * The status must not be OK if a breach began at least `detectionMs` before the request and lasted
 * until the reply. If data was unreadable, the status must not call it safe either. The simulator
 * never destroys a last copy, so the status must never report lost data.
 *
 * Every copy that the map lists must be on its brick's disk. Injected corruption that no read has
 * found yet is not treated as a breach.
 */

/** How long status may take to report each kind of breach. */
const detectionMs = {
  /** Some chunk is on fewer running bricks than its volume requires. */
  copies: 3000,
  /** The map lists a copy that is not on the disk of a running brick. */
  listed: 5000,
  /** The same, in a file that was cut short. A brick measures only a few files each second. */
  cutOff: 45_000,
  /** Some chunk is on no running brick, or no running brick has all of some shard. */
  unreadable: 3000,
  /** Some shard has fewer complete replicas on running bricks than it should. */
  replicas: 3000,
  /** No message of one running brick reaches another. */
  link: linkReportMsMax + 2000,
  /** A portal refuses every write, or does not answer it. */
  writes: 10_000,
} as const;
type Kind = keyof typeof detectionMs;

const checkEveryMs = 500;
/** The mean pause between two status requests, and between two writes. */
const pauseMs = 1000;

export interface StatusCounts {
  /** `answers` counts all status replies, `judged` those during a fault that had to be reported. */
  answers: number;
  judged: number;
}

interface Breach {
  readonly kind: Kind;
  readonly what: string;
}

export class StatusWatch {
  readonly counts: StatusCounts = { answers: 0, judged: 0 };
  readonly #scene: Scene;
  readonly #prng: Prng;
  readonly #listed: ListedCopies;
  /** The guarantees that are breached now, each with its start time, keyed by a stable name. */
  #open = new Map<string, Breach & { readonly sinceMs: number }>();
  /** The portal whose latest write is pending or has failed. */
  #refusing: Pick<Place, "brick"> | null = null;
  #isOver = false;

  constructor(scene: Scene, prng: Prng, mayHaveRot?: (brick: BrickNumber) => boolean) {
    this.#listed = new ListedCopies(scene.cluster, mayHaveRot);
    this.#scene = scene;
    this.#prng = prng;
  }

  /** Starts checking. `sector` is overwritten repeatedly, so no other initiator may use it. */
  begin(volumeName: string, sector: number): void {
    const repeat = async (act: () => Promise<void>, afterMs: () => number) => {
      while (!this.#isOver) {
        await act().catch((error: unknown) => {
          if (!(error instanceof BrickStopped)) throw error;
        });
        await pause(this.#scene, afterMs());
      }
    };
    const write = () => this.#write(volumeName, sector);
    const atRandom = () => 2 * pauseMs * this.#prng.unit();
    Promise.all([
      repeat(
        async () => this.#updateBreaches(),
        () => checkEveryMs,
      ),
      repeat(() => this.#checkStatus(write), atRandom),
      repeat(write, atRandom),
    ]).catch((error) => this.#scene.violation(`status threw: ${error?.stack ?? error}`));
  }

  end(): void {
    this.#isOver = true;
  }

  #updateBreaches(): void {
    const { cluster } = this.#scene;
    const { nowMs } = cluster.world.clock;
    const found = new Map([...mapBreaches(cluster, this.#listed), ...linkBreaches(cluster)]);
    const brick = this.#refusing?.brick;
    if (brick !== undefined && cluster.nodes.has(brick)) {
      found.set(`writes ${brick}`, { kind: "writes", what: `brick ${brick} carries out no write` });
    }
    const dated = [...found].map(([name, breach]) => {
      return [name, { ...breach, sinceMs: this.#open.get(name)?.sinceMs ?? nowMs }] as const;
    });
    this.#open = new Map(dated);
  }

  async #checkStatus(write: () => Promise<void>): Promise<void> {
    const { nodes, world } = this.#scene.cluster;
    if (nodes.size === 0) return;
    const node = this.#prng.pick([...nodes.values()]);
    const askedMs = world.clock.nowMs;
    const reply = await patiently(this.#scene, node.number, apiAt(node)("GET /v1/status"));
    if (!reply?.ok || this.#isOver) return;
    this.counts.answers += 1;
    const lost = reply.value.health.problems.find(({ code }) => code === "data_lost");
    if (lost !== undefined) this.#scene.violation(`nothing is lost, but status says: ${lost.what}`);
    this.#updateBreaches();
    const known = [...this.#open.values()].filter(
      ({ kind, sinceMs }) => sinceMs + detectionMs[kind] <= askedMs,
    );
    if (known.length > 0) this.counts.judged += 1;
    const { state, dataIsSafe } = reply.value.health;
    for (const { kind, what, sinceMs } of known) {
      if (state !== "ok" && !(kind === "unreadable" && dataIsSafe)) continue;
      if (kind === "writes") {
        // The portal may have recovered since its last write failed.
        await write();
        if (this.#refusing === null) continue;
      }
      const said = state === "ok" ? "OK" : "that the data are safe";
      const forMs = Math.round(askedMs - sinceMs);
      const told = reply.value.health.problems.map((problem) => problem.what).join("; ");
      this.#scene.violation(
        `brick ${node.number} says ${said}, but for ${forMs} ms ${what} [${told}]`,
      );
    }
  }

  /** Writes the sector. Retries use the same portal until a write succeeds there. */
  async #write(volumeName: string, sector: number): Promise<void> {
    const { cluster } = this.#scene;
    const brick = this.#refusing?.brick ?? 0;
    const volume = cluster.volumeAt(brick, volumeName);
    const place = volume ? { brick, volume } : choosePortal(this.#scene, this.#prng, volumeName);
    this.#refusing = place;
    if (place === null) return;
    const data = [this.#prng.fill(Buffer.alloc(sectorBytes))];
    const written = place.volume.write(sector * sectorBytes, data);
    if (!(await patiently(this.#scene, place.brick, written))?.ok) return;
    this.#refusing = null;
    this.#open.delete(`writes ${place.brick}`);
  }
}

/** Finds shards and chunks that are under-replicated or unreadable on the running bricks. */
function mapBreaches(cluster: SimCluster, listed: ListedCopies): Map<string, Breach> {
  const found = new Map<string, Breach>();
  const state = cluster.anyNode()?.control.state();
  if (state === undefined) return found;
  const running = runningNodes(cluster);
  const branches = new Branches();
  const note = (name: string, kind: Kind, what: string) =>
    found.set(`${kind} ${name}`, { kind, what });
  const most = cluster.bricks.length;
  for (const [shard, { members }] of state.shards.entries()) {
    const stored = running.flatMap((node) => {
      const replica = node.map.log.get(shard);
      return replica && isComplete(replica) ? [{ node, replica }] : [];
    });
    const complete = stored.filter(({ replica }) => replica.view);
    const has = `shard ${shard} has ${complete.length} complete replicas`;
    const missing = Math.min(Math.max(2, cluster.options.copies), most) - complete.length;
    // A member that has started has its replica, but may not know the view yet. Status reports
    // that by the time since this start, so each start of such a member is timed anew.
    const starts = stored
      .filter(({ node, replica }) => !replica.view && members.includes(node.number))
      .map(({ node }) => `${node.number}/${node.store.superblock.boot}`);
    if (missing > starts.length) note(`${shard}`, "replicas", has);
    else if (missing > 0) note(`${shard} after starts ${starts.sort()}`, "replicas", has);
    if (!running.some(({ number }) => members.includes(number)))
      note(`${shard}`, "unreadable", has);
    const primary = complete.find(
      ({ replica }) =>
        replica.view!.view >= state.shards[shard]!.view && replica.role.is === "primary",
    );
    if (primary === undefined) continue;
    const { incarnation } = primary.replica.metadata;
    const { entries } = primary.node.map.table.scan("base", shard, incarnation, null, 100_000);
    for (const entry of entries) {
      const { branch, grain, value } = entry;
      const wanted = Math.min(
        redundancyOf(branches, state, entry, 0)?.copies ?? 0,
        most,
        cluster.options.copies,
      );
      for (const extent of value.extents.filter(hasChunk)) {
        const bad = wanted > 0 ? listed.of(entry, extent) : [];
        const { key } = extent;
        const copies = copiesOn(running, extent);
        if ((copies < wanted || bad.length > 0) && !isRead(primary.replica, state, entry)) break;
        for (const { name, isCutOff, what } of bad)
          note(name, isCutOff ? "cutOff" : "listed", what);
        if (copies >= wanted) continue;
        const name = key.toString("hex", 0, 6);
        const what = `chunk ${name} of branch ${branch} grain ${grain} has ${copies} copies`;
        note(name, copies === 0 ? "unreadable" : "copies", what);
      }
    }
  }
  return found;
}

/** The chunk's copies on these bricks. With k fragments it has one, and one more for each other. */
function copiesOn(nodes: readonly BrickNode[], { key, dataFragments }: Extent): number {
  const countOf = (name: Buffer) => nodes.filter(({ store }) => store.chunks.has(name)).length;
  if (dataFragments === undefined) return countOf(key);
  const length = fragmentsMax(dataFragments);
  const names = Array.from({ length }, (_, index) => fragmentName(key, dataFragments, index));
  return Math.max(0, names.filter(countOf).length - dataFragments + 1);
}

/** Finds broken links. If a link has delivered a message, its outage is timed anew. */
function linkBreaches(cluster: SimCluster): Map<string, Breach> {
  const { network } = cluster.world;
  const found = new Map<string, Breach>();
  const running = runningNodes(cluster);
  for (const { number: from } of running) {
    for (const { number: to } of running) {
      const { cut, clogged, halfOpen } = network.link(from, to);
      if (!cut && !clogged && !halfOpen) continue;
      const what = `brick ${from} cannot reach brick ${to}`;
      found.set(`${what} ${network.deliveredCount(from, to)}`, { kind: "link", what });
    }
  }
  return found;
}

function runningNodes({ nodes, world }: SimCluster): BrickNode[] {
  return [...nodes.values()].filter(({ number }) => !world.machine(number).isFrozen);
}
