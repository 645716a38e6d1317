import type { Prng } from "../../../brick/platform/prng.ts";
import { MiB, sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import { SnapshotFault } from "../../../brick/volume/snapshot/snapshot-fault.ts";
import type { Volume } from "../../../brick/volume/volume.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { apiAt } from "../testing/sim-api.ts";
import { type Link, linkData, Moments, numberIn, type Span } from "./moments.ts";
import { choosePortal, patiently, type Scene } from "./scene.ts";

interface Taken extends Span {
  readonly name: string;
  /** The write number found in each test range when the snapshot was first read. */
  held: ReadonlyMap<number, number> | null;
}

export interface ChainCounts {
  writes: number;
  copies: number;
  snapshots: number;
  checks: number;
  /** Snapshots that were also read through the backup path, without a clone. */
  backupReads: number;
  clones: number;
  rollbacks: number;
  /** Recovery points of a journal that were read. */
  recoveryPoints: number;
}

const linksPerRun = 3;
const runBytes = 64 * MiB;
const linkSectors = 40;
/** The length of the atomic write that spans two shards. */
const crossingSectors = 16;
const snapshotsMax = 4;
const triesMax = 40;
/** An unanswered write may still be applied for as long as the network delays messages. */
const unsureMs = 120_000;
const journal = { windowSeconds: 3600, everySeconds: 1 };
/** The maximum age of a recovery point that the test clones. */
const travelMsMax = 60_000;

/**
 * Checks that snapshots of two volumes are crash-consistent. It writes increasing numbers to
 * sectors in every shard of both volumes, copies some between the volumes, and takes snapshots
 * meanwhile. Each write follows the acknowledgement or read of earlier ones, so a snapshot that has
 * it must have those too (moments.ts).
 */
export class SnapshotChain {
  readonly counts: ChainCounts = {
    writes: 0,
    copies: 0,
    snapshots: 0,
    checks: 0,
    backupReads: 0,
    clones: 0,
    rollbacks: 0,
    recoveryPoints: 0,
  };
  readonly #scene: Scene;
  readonly #writeOrder: Moments;
  readonly #volumes: readonly string[];
  /** For each test range, the time until which a write to it may still be in flight. */
  readonly #busy = new Map<number, number>();
  readonly #taken: Taken[] = [];
  #named = 0;
  /** When the first volume's journal was enabled. Null until then. */
  #journalFromMs: number | null = null;
  readonly #clockSlackMs: number;

  /** `clockSlackMs` is the maximum error of the bricks' wall clocks. */
  constructor(
    scene: Scene,
    volumes: readonly string[],
    firstSector: number,
    volumeBytes: number,
    clockSlackMs: number,
  ) {
    this.#clockSlackMs = clockSlackMs;
    this.#scene = scene;
    this.#volumes = volumes;
    this.#writeOrder = new Moments(linksOf(volumes, firstSector, volumeBytes), () => this.#nowMs);
  }

  /** Writes the next sequence number, sometimes after a read on which it then depends. */
  async write(prng: Prng): Promise<void> {
    if (prng.chance(0.3)) await this.#read(prng);
    const at = prng.between(0, this.#writeOrder.links.length - 1);
    const link = this.#writeOrder.links[at]!;
    const place = choosePortal(this.#scene, prng, link.volume);
    if (place === null || (this.#busy.get(at) ?? 0) > this.#nowMs) return;
    this.#busy.set(at, Number.POSITIVE_INFINITY);
    const isDone = await patiently(
      this.#scene,
      place.brick,
      link.copyOf === null ? this.#writeNext(place.volume, at) : this.#copy(place.volume, at),
    );
    this.#busy.set(at, isDone === true ? 0 : this.#nowMs + unsureMs);
  }

  async #writeNext(volume: Volume, at: number): Promise<boolean> {
    const link = this.#writeOrder.links[at]!;
    const number = this.#writeOrder.begin(at);
    const offsetBytes = link.sector * sectorBytes;
    const data = [linkData(link, number)];
    const { ok } = await (link.sectors > 1
      ? volume.writeAtomic(offsetBytes, data)
      : volume.write(offsetBytes, data));
    if (ok) this.#writeOrder.know(number);
    if (ok) this.counts.writes += 1;
    return ok;
  }

  async #copy(volume: Volume, at: number): Promise<boolean> {
    const { sector, copyOf } = this.#writeOrder.links[at]!;
    const from = this.#writeOrder.links[copyOf!]!;
    const { uuid } = this.#scene.cluster.anyNode()!.control.state().volumes[from.volume]!;
    const source = { uuid, offsetBytes: from.sector * sectorBytes };
    const { ok } = await volume.copyFrom(source, sector * sectorBytes, sectorBytes);
    if (ok) this.counts.copies += 1;
    return ok;
  }

  /** Reads a test range. The write that it finds is then known as applied, even if unanswered. */
  async #read(prng: Prng): Promise<void> {
    const { volume, sector } = prng.pick(this.#writeOrder.links);
    const place = choosePortal(this.#scene, prng, volume);
    if (place === null) return;
    const read = place.volume.read(sector * sectorBytes, sectorBytes);
    const found = await patiently(this.#scene, place.brick, read);
    if (found?.ok === true) this.#writeOrder.know(Buffer.concat(found.buffers).readUIntBE(0, 6));
  }

  /** Takes, reads or deletes a snapshot, or reads a recovery point of the journal. */
  async look(prng: Prng): Promise<void> {
    if (prng.chance(0.2)) {
      await this.#travel(prng);
      return;
    }
    const taken = this.#taken.length === 0 ? null : prng.pick(this.#taken);
    if (taken === null || (this.#taken.length < snapshotsMax && prng.chance(0.4))) {
      await this.#take(prng);
    } else if (prng.chance(0.3)) {
      this.#taken.splice(this.#taken.indexOf(taken), 1);
      await this.#call(prng, (api) =>
        api("POST /v1/snapshots/{name}/delete", { name: taken.name }),
      );
    } else await this.#check(prng, taken);
  }

  async #take(prng: Prng): Promise<void> {
    const name = this.#newName("moment");
    const askedAt = this.#writeOrder.tick();
    if (!(await this.#create(prng, name, this.#volumes))) return;
    this.counts.snapshots += 1;
    this.#taken.push({ name, askedAt, readyAt: this.#writeOrder.tick(), held: null });
  }

  async #create(prng: Prng, name: string, volumes: readonly string[]): Promise<boolean> {
    const id = prng.fill(Buffer.alloc(16)).toString("hex");
    const reply = await this.#call(prng, (api) =>
      api("POST /v1/snapshots", { id, name, volumes: [...volumes] }),
    );
    return reply?.ok === true;
  }

  /** Checks the snapshot by cloning it, reading the clones, and then writing to them. */
  async #check(prng: Prng, taken: Taken): Promise<void> {
    const found = new Map<number, number>();
    for (const volume of this.#volumes) {
      const clone = this.#newName("clone");
      const from = { snapshot: taken.name };
      const made = await this.#call(prng, (api) =>
        api("POST /v1/volumes/{name}/clone", { name: volume, as: clone, ...from }),
      );
      if (made?.ok !== true) return;
      this.counts.clones += 1;
      const read = await this.#readAll(prng, clone, volume);
      if (read !== null && prng.chance(0.4)) await this.#goBack(prng, clone, volume, read);
      // A volume with snapshots cannot be destroyed immediately, only deleted.
      await this.#call(prng, (api) =>
        api("POST /v1/volumes/{name}/delete", { name: clone, force: true }),
      );
      if (read === null) return;
      for (const [link, number] of read) found.set(link, number);
    }
    this.counts.checks += 1;
    const wrong = this.#writeOrder.wrong(found, taken);
    if (wrong !== null)
      this.#scene.violation(`snapshot ${taken.name} is not crash-consistent: ${wrong}`);
    if (taken.held !== null) this.#compare(`snapshot ${taken.name}`, found, taken.held);
    taken.held ??= found;
    const read = await this.#readForBackup(taken.name);
    if (read === null) return;
    this.counts.backupReads += 1;
    this.#compare(`snapshot ${taken.name}, read without a clone,`, read, found);
  }

  /** Reads the snapshot's test ranges as a backup does, at any brick and without a clone. */
  async #readForBackup(name: string): Promise<Map<number, number> | null> {
    const node = this.#scene.cluster.anyNode();
    const state = node?.control.state();
    const snapshot = state?.snapshots.find((record) => record.name === name)?.id;
    if (node === undefined || snapshot === undefined) return null;
    const numbers = new Map<number, number>();
    for (const volumeName of this.#volumes) {
      const volume = state!.volumes[volumeName]!.uuid;
      const all = [...this.#writeOrder.links.entries()];
      const links = all.filter(([, link]) => link.volume === volumeName);
      const grains = new Set(links.flatMap(([, link]) => grainsOf(link)));
      const read = async () => {
        const reader = node.volumes.openSnapshot({ snapshot, volume, older: "" })!;
        const bytes = await reader.read([...grains]);
        return (await reader.confirm()) ? bytes : null;
      };
      // Shards or chunks may be unavailable for a long time.
      const found = await patiently(this.#scene, node.number, read().catch(nullIfUnreadable));
      if (found === null) return null;
      const held = new Map([...grains].map((grain, at) => [grain, found[at]!]));
      for (const [at, link] of links) {
        const bytes = Buffer.concat(grainsOf(link).map((grain) => held.get(grain)!));
        const from = (link.sector % sectorsPerGrain) * sectorBytes;
        const number = numberIn(bytes.subarray(from, from + link.sectors * sectorBytes));
        if (number === null) this.#scene.violation(`${name} has half of an atomic write`);
        numbers.set(at, number ?? 0);
      }
    }
    return numbers;
  }

  /** Clones the first volume from a recent recovery point, and checks the clone. */
  async #travel(prng: Prng): Promise<void> {
    const [volume] = this.#volumes as [string];
    if (this.#journalFromMs === null) {
      const set = await this.#call(prng, (api) =>
        api("POST /v1/volumes/{name}/journal", { name: volume, ...journal }),
      );
      if (set?.ok === true) this.#journalFromMs = this.#nowMs;
      return;
    }
    const clone = this.#newName("clone");
    const wallMs = this.#scene.cluster.anyNode()?.platform.clock.wallMs() ?? 0;
    const startedMs = this.#nowMs;
    const backMsMax = Math.min(travelMsMax, startedMs - this.#journalFromMs);
    const from = { at: timeOf(Math.floor(wallMs - prng.unit() * backMsMax)) };
    const made = await this.#call(prng, (api) =>
      api("POST /v1/volumes/{name}/clone", { name: volume, as: clone, ...from, readOnly: true }),
    );
    if (made?.ok !== true) return;
    const takenMs = Date.parse(made.value.takenAt!);
    const takenAtMs = startedMs - (wallMs - takenMs);
    const found = await this.#readAll(prng, clone, volume);
    await this.#call(prng, (api) =>
      api("POST /v1/volumes/{name}/delete", { name: clone, force: true, now: true }),
    );
    if (found === null) return;
    this.counts.recoveryPoints += 1;
    const askedAt = this.#writeOrder.tickAt(takenAtMs - this.#clockSlackMs);
    const readyAt = this.#writeOrder.tickAt(takenAtMs + this.#clockSlackMs);
    const wrong = this.#writeOrder.wrong(found, { askedAt, readyAt });
    const age = `${Math.round(wallMs - takenMs)} ms ago`;
    if (wrong !== null)
      this.#scene.violation(`${volume} as of ${age} is not crash-consistent: ${wrong}`);
  }

  /** Writes to the clone, rolls it back, then undoes the rollback, and checks both results. */
  async #goBack(
    prng: Prng,
    clone: string,
    source: string,
    before: ReadonlyMap<number, number>,
  ): Promise<void> {
    const name = this.#newName("before");
    if (!(await this.#create(prng, name, [clone]))) return;
    const changed = prng.pick([...before.keys()]);
    const link = this.#writeOrder.links[changed]!;
    const data = linkData(link, 0xee);
    const written = await this.#withVolume(prng, clone, (copy) =>
      copy.write(link.sector * sectorBytes, [data]),
    );
    if (written === null) return;
    const to = (snapshot: string) =>
      this.#call(prng, (api) =>
        api("POST /v1/volumes/{name}/rollback", { name: clone, snapshot, force: true }),
      );
    const back = await to(name);
    if (back?.ok !== true) return;
    const then = await this.#readAll(prng, clone, source);
    if (then !== null) this.#compare(`${clone}, rolled back`, then, before);
    const forth = await to(back.value.undo!);
    const now = forth?.ok === true ? await this.#readAll(prng, clone, source) : null;
    if (now === null) return;
    this.#compare(`${clone}, as before its rollback`, now, new Map(before).set(changed, 0xee));
    this.counts.rollbacks += 1;
  }

  #compare(
    what: string,
    found: ReadonlyMap<number, number>,
    expected: ReadonlyMap<number, number>,
  ): void {
    if ([...found].every(([link, number]) => expected.get(link) === number)) return;
    const texts = [expected, found].map((numbers) => [...numbers.values()].join());
    this.#scene.violation(`${what} was to hold ${texts[0]}, and holds ${texts[1]}`);
  }

  /** Reads the write number in each test range from a clone of the volume `source`. */
  async #readAll(prng: Prng, clone: string, source: string): Promise<Map<number, number> | null> {
    const numbers = new Map<number, number>();
    for (const [at, { volume, sector, sectors }] of this.#writeOrder.links.entries()) {
      if (volume !== source) continue;
      const read = await this.#withVolume(prng, clone, (copy) =>
        copy.read(sector * sectorBytes, sectors * sectorBytes),
      );
      if (read?.ok !== true) return null;
      const number = numberIn(Buffer.concat(read.buffers));
      if (number === null) this.#scene.violation(`${clone} has half of an atomic write`);
      numbers.set(at, number ?? 0);
    }
    return numbers;
  }

  /** Retries at other portals while the volume is unavailable. */
  async #withVolume<Result extends { ok: boolean }>(
    prng: Prng,
    name: string,
    act: (volume: Volume) => Promise<Result>,
  ): Promise<Result | null> {
    for (let tries = 0; tries < triesMax; tries += 1) {
      const place = choosePortal(this.#scene, prng, name);
      const result = place && (await patiently(this.#scene, place.brick, act(place.volume)));
      if (result?.ok === true) return result;
      await new Promise<void>((resolve) => void this.#scene.cluster.world.after(500, resolve));
    }
    return null;
  }

  async #call<Value>(
    prng: Prng,
    act: (api: Api) => Promise<AdminReply<Value>>,
  ): Promise<AdminReply<Value> | null> {
    const { nodes } = this.#scene.cluster;
    if (nodes.size === 0) return null;
    const node = nodes.get(prng.pick([...nodes.keys()]))!;
    const api = apiAt(node, { prng });
    return patiently(this.#scene, node.number, act(api));
  }

  #newName(kind: string): string {
    this.#named += 1;
    return `${kind}${this.#named}`;
  }

  get #nowMs(): number {
    return this.#scene.cluster.world.clock.nowMs;
  }
}

/** The grains that a test range covers: one, or two adjacent ones. */
function grainsOf({ sector, sectors }: Link): number[] {
  const [first, last] = [sector, sector + sectors - 1].map((at) =>
    Math.floor(at / sectorsPerGrain),
  );
  return first === last ? [first!] : [first!, last!];
}

function nullIfUnreadable(error: unknown): null {
  if (error instanceof SnapshotFault) return null;
  throw error;
}

/**
 * Lays out the test ranges: three sectors in every 64 MiB of each volume, one copy target per
 * volume whose source is in the next volume, and in the last volume one range across a shard
 * boundary.
 */
function linksOf(volumes: readonly string[], firstSector: number, volumeBytes: number): Link[] {
  const runSectors = runBytes / sectorBytes;
  const runs = Math.floor(volumeBytes / runBytes);
  const links: Link[] = volumes.flatMap((volume) =>
    Array.from({ length: linksPerRun * runs }, (_, at) => {
      const sector = Math.floor(at / linksPerRun) * runSectors + firstSector;
      return {
        volume,
        sector: sector + linkSectors * (at % linksPerRun),
        sectors: 1,
        copyOf: null,
      };
    }),
  );
  const copies = volumes.map((volume, at): Link => {
    const copyOf = ((at + 1) % volumes.length) * linksPerRun * runs;
    return { volume, sector: firstSector + linkSectors * linksPerRun, sectors: 1, copyOf };
  });
  const sector = runSectors - crossingSectors / 2;
  const crossing = { volume: volumes.at(-1)!, sector, sectors: crossingSectors, copyOf: null };
  return [...links, ...copies, crossing];
}
