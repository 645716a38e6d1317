import assert from "node:assert/strict";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import type { SnapshotReader } from "../../../brick/volume/snapshot/snapshot-reader.ts";
import type { Volume } from "../../../brick/volume/volume.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { patiently, pause } from "../engine/scene.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { apiAt } from "./sim-api.ts";

const triesMax = 600;
const retryMs = 200;

/** What a volume or snapshot must hold, by grain. Its buffers are never changed. */
export type Contents = Map<number, Buffer>;

export interface Taken {
  readonly id: string;
  readonly volume: string;
  readonly contents: Contents;
}

/** Volumes that descend from one another, and a model of what each of them holds. */
export class CloneChain {
  readonly cluster: SimCluster;
  readonly prng: Prng;
  /** The grains in use, which lie in two shards. */
  readonly grains: readonly number[];
  readonly volumes = new Map<string, Contents>();
  /** The volume that the next clone is made of. */
  tip = volumeName;
  /** How often a clone or rollback was told to wait for a flattening. */
  waitCount = 0;
  #cloneCount = 0;
  #state = emptyClusterState;
  #lastFault = "";

  private constructor(cluster: SimCluster, grainCount: number) {
    this.cluster = cluster;
    this.prng = new Prng(this.cluster.options.seed);
    this.grains = Array.from({ length: grainCount }, (_, at) => 1024 - grainCount / 2 + at);
    this.volumes.set(volumeName, new Map());
  }

  static async begin(options: SimClusterOptions, grainCount = 16): Promise<CloneChain> {
    return new CloneChain(await SimCluster.start({ shardCount: 2, ...options }), grainCount);
  }

  /** The newest state of any brick. While none runs, it is the one that was seen last. */
  get state(): ClusterState {
    this.#state = this.cluster.anyNode()?.control.state() ?? this.#state;
    return this.#state;
  }

  /** Runs the simulation until `story` has ended. */
  run<T>(story: Promise<T>): Promise<T> {
    return this.cluster.world.complete(story, 3_600_000);
  }

  /** Writes or unmaps a random part of a random grain. */
  change(name = this.tip): Promise<void> {
    const { prng } = this;
    const count = prng.pick([1, 8, 40, 72, 72, sectorsPerGrain]);
    const first = prng.between(0, sectorsPerGrain - count);
    const data = prng.chance(0.3) ? null : prng.fill(Buffer.alloc(count * sectorBytes));
    // A few grains change often, so that nearby origins overlap. The others keep old data for long.
    const grain = prng.pick(prng.chance(0.5) ? this.grains.slice(14, 18) : this.grains);
    return this.put(name, grain, data, first, count);
  }

  /** Null unmaps the sectors. */
  async put(name: string, grain: number, data: Buffer | null, first = 0, count = sectorsPerGrain) {
    const offsetBytes = grain * grainBytes + first * sectorBytes;
    await this.#atVolume(name, (volume) =>
      data ? volume.write(offsetBytes, [data]) : volume.unmap(offsetBytes, count * sectorBytes),
    );
    const contents = this.volumes.get(name)!;
    const bytes = Buffer.from(grainOf(contents, grain));
    contents.set(grain, bytes.fill(data ?? 0, first * sectorBytes, (first + count) * sectorBytes));
  }

  async snapshot(volume = this.tip): Promise<Taken> {
    const id = this.#newId();
    await this.call((api) => api("POST /v1/snapshots", { id, name: `s${id}`, volumes: [volume] }));
    return { id, volume, contents: new Map(this.volumes.get(volume)) };
  }

  /** Makes a clone, which becomes the tip. */
  clone({ id, volume, contents }: Taken): Promise<void> {
    return this.#clone({ name: volume, snapshot: `s${id}` }, contents);
  }

  clonePresent(): Promise<void> {
    return this.#clone({ name: this.tip }, this.volumes.get(this.tip)!);
  }

  async #clone(source: { name: string; snapshot?: string }, contents: Contents): Promise<void> {
    this.#cloneCount += 1;
    const [as, uuid] = [`clone${this.#cloneCount}`, this.#newId()];
    const request = { ...source, as, uuid };
    await this.call((api) => api("POST /v1/volumes/{name}/clone", request));
    this.volumes.set(as, new Map(contents));
    this.tip = as;
  }

  async rollBack({ id, volume, contents }: Taken): Promise<void> {
    const request = { name: volume, snapshot: `s${id}`, force: true, id: this.#newId() };
    await this.call((api) => api("POST /v1/volumes/{name}/rollback", request));
    this.volumes.set(volume, new Map(contents));
  }

  /** Destroys the volume and its snapshots. */
  async destroy(name: string): Promise<void> {
    this.volumes.delete(name);
    const { uuid } = await this.#retry(async ({ control }) => control.state().volumes[name]);
    await this.#retry(async ({ control }) => {
      await control.submit({ type: "deleteVolume", uuid, keepMs: 3_600_000, sessions: [] });
      const ids = control.state().snapshots.flatMap(({ id, volumes }) => (volumes[uuid] ? id : []));
      if (ids.length > 0) await control.submit({ type: "deleteSnapshots", ids, why: "asked" });
      const result = await control.submit({ type: "destroyVolume", uuid, why: "asked" });
      const isGone = result.ok || result.fault.code === "unknown";
      return (isGone && control.state().volumes[name] === undefined) || undefined;
    });
  }

  async verify(name = this.tip): Promise<void> {
    const [first, count] = [this.grains[0]!, this.grains.length];
    const { buffers } = await this.#atVolume(name, (volume) =>
      volume.read(first * grainBytes, count * grainBytes),
    );
    const bytes = Buffer.concat(buffers);
    const found = this.grains.map((_, at) =>
      bytes.subarray(at * grainBytes, (at + 1) * grainBytes),
    );
    this.compare(`volume ${name}`, found, this.volumes.get(name)!);
  }

  /** Opens the snapshot as a backup does. */
  open(node: BrickNode, { id, volume }: Taken, older = ""): SnapshotReader | undefined {
    const uuid = node.control.state().volumes[volume]?.uuid ?? "";
    return node.volumes.openSnapshot({ snapshot: id, volume: uuid, older }) ?? undefined;
  }

  async verifySnapshot(taken: Taken): Promise<void> {
    const read = async (node: BrickNode) => this.open(node, taken)?.read(this.grains);
    const found = await this.#retry((node) => read(node).catch(() => undefined));
    this.compare(`a snapshot of ${taken.volume}`, found, taken.contents);
  }

  compare(what: string, found: readonly Buffer[], contents: Contents): void {
    const wrong = this.grains.filter((grain, at) => !found[at]!.equals(grainOf(contents, grain)));
    assert.deepEqual(wrong, [], `${what} has wrong data in grains ${wrong}`);
  }

  /** Repeats a call of the API, at any brick, until it succeeds. */
  async call(act: (api: Api) => Promise<{ ok: true } | { ok: false; fault: { message: string } }>) {
    await this.#retry(async (node) => {
      const reply = await act(apiAt(node));
      if (!reply.ok && /being flattened/.test(reply.fault.message)) this.waitCount += 1;
      if (!reply.ok) this.#lastFault = reply.fault.message;
      return reply.ok || undefined;
    });
  }

  #atVolume<Result extends { ok: boolean }>(
    name: string,
    act: (volume: Volume) => Promise<Result>,
  ) {
    return this.#retry(async (node) => {
      // A brick that has not heard of a rollback yet would serve the volume as it was.
      if (node.control.state().version < this.state.version) await node.control.refresh();
      const volume = node.volumes.open(name);
      const result = volume && (await act(volume));
      if (result?.ok !== true) this.#lastFault = JSON.stringify(result);
      return result?.ok ? (result as Result & { ok: true }) : undefined;
    });
  }

  async #retry<T>(act: (node: BrickNode) => Promise<T | undefined>): Promise<T> {
    for (let tries = 0; tries < triesMax; tries += 1) {
      const nodes = [...this.cluster.nodes.values()];
      const node = nodes.length === 0 ? undefined : this.prng.pick(nodes);
      const result = node && (await patiently(this, node.number, act(node)));
      if (result !== undefined && result !== null) return result;
      await pause(this, retryMs);
    }
    throw new Error(`no attempt has succeeded: ${this.#lastFault}`);
  }

  #newId(): string {
    return this.prng.fill(Buffer.alloc(16)).toString("hex");
  }
}

const zeros = Buffer.alloc(grainBytes);

function grainOf(contents: Contents, grain: number): Buffer {
  return contents.get(grain) ?? zeros;
}
