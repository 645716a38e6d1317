import type { Prng } from "../../../brick/platform/prng.ts";
import { sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import type { Histories } from "./histories.ts";
import { choosePortal, patiently, type Scene } from "./scene.ts";

/** How long a copy command may still take effect after its portal died, due to network delays. */
const unsureMs = 60_000;
const lengthMax = 3 * sectorsPerGrain;

/** A range of sectors that is used only as the destination of copies. */
export interface CopyArea {
  readonly volumeName: string;
  readonly firstSector: number;
  readonly sectors: number;
}

/**
 * Copies parts of the clients' volume to an area that no client writes, and checks the result at
 * once: it must be what the source held at some time during the copy. Later changes of the source
 * must not change it.
 */
export class Copier {
  copies = 0;
  readonly #scene: Scene;
  readonly #histories: Histories;
  readonly #source: { readonly volumeName: string; readonly sectors: number };
  readonly #areas: readonly CopyArea[];
  /** The expected content of each copied sector or, if unknown, until when it may still change. */
  readonly #known = new Map<string, Buffer | number>();

  constructor(
    scene: Scene,
    histories: Histories,
    source: { readonly volumeName: string; readonly sectors: number },
    areas: readonly CopyArea[],
  ) {
    this.#scene = scene;
    this.#histories = histories;
    this.#source = source;
    this.#areas = areas;
  }

  async act(prng: Prng): Promise<void> {
    const area = prng.pick(this.#areas);
    const count = Math.min(prng.between(1, lengthMax), area.sectors, this.#source.sectors);
    const from = prng.between(0, this.#source.sectors - count);
    const to = area.firstSector + prng.between(0, area.sectors - count);
    await this.#checkUnchanged(prng, area, to, count);
    const source = choosePortal(this.#scene, prng, this.#source.volumeName);
    const place = choosePortal(this.#scene, prng, area.volumeName);
    if (source === null || place === null) return;
    const { uuid } = source.volume.info;
    const start = this.#histories.tick();
    const what = { uuid, offsetBytes: from * sectorBytes };
    const copy = place.volume.copyFrom(what, to * sectorBytes, count * sectorBytes);
    for (let at = 0; at < count; at += 1) this.#known.set(nameOf(area, to + at), 0);
    const result = await patiently(this.#scene, place.brick, copy);
    const end = this.#histories.tick();
    if (result === null) {
      const untilMs = this.#nowMs + unsureMs;
      for (let at = 0; at < count; at += 1) this.#known.set(nameOf(area, to + at), untilMs);
      return;
    }
    if (!result.ok) {
      this.#scene.fault(result.fault);
      return;
    }
    this.copies += 1;
    const bytes = await this.#read(prng, area, to, count);
    if (bytes === null) return;
    const wrong = this.#histories.readBetween(start, end, from, bytes);
    if (wrong !== null) this.#scene.violation(`copied from ${from} to ${to}: ${wrong}`);
    for (let at = 0; at < count; at += 1) {
      const sector = bytes.subarray(at * sectorBytes, (at + 1) * sectorBytes);
      this.#known.set(nameOf(area, to + at), Buffer.from(sector));
    }
  }

  /** Checks that earlier copies are unchanged. */
  async #checkUnchanged(prng: Prng, area: CopyArea, first: number, count: number): Promise<void> {
    const bytes = await this.#read(prng, area, first, count);
    if (bytes === null) return;
    for (let at = 0; at < count; at += 1) {
      const known = this.#known.get(nameOf(area, first + at));
      if (known === undefined || typeof known === "number") continue;
      const sector = bytes.subarray(at * sectorBytes, (at + 1) * sectorBytes);
      if (!known.equals(sector)) {
        this.#scene.violation(`${area.volumeName}, sector ${first + at}: a copy has changed`);
      }
    }
  }

  /** Returns null if the read fails or a late copy may still change the range. */
  async #read(prng: Prng, area: CopyArea, first: number, count: number): Promise<Buffer | null> {
    const place = choosePortal(this.#scene, prng, area.volumeName);
    if (place === null) return null;
    for (let at = 0; at < count; at += 1) {
      const known = this.#known.get(nameOf(area, first + at));
      if (typeof known === "number" && known > this.#nowMs) return null;
    }
    const read = place.volume.read(first * sectorBytes, count * sectorBytes);
    const found = await patiently(this.#scene, place.brick, read);
    return found?.ok ? Buffer.concat(found.buffers) : null;
  }

  get #nowMs(): number {
    return this.#scene.cluster.world.clock.nowMs;
  }
}

function nameOf({ volumeName }: CopyArea, sector: number): string {
  return `${volumeName}/${sector}`;
}
