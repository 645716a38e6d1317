/**
 * What the hosts of one primary site have written and seen. It knows nothing of mirrors, and
 * decides whether a state is one in which the primary could have crashed.
 *
 * A crash at time t may leave a version of a sector if its command was issued by t, and no host
 * knew of a later version by t. Hosts know a version once its write, or a read of it, has been
 * answered. One t must fit all sectors of all volumes, so dependent writes need no bookkeeping.
 * A command that fails may have changed any of its sectors, and may still do so later.
 */

/** The contents of all sectors, each as one number. Zeros are 0, and no two writes share others. */
export type Image = readonly number[];

export interface SectorRange {
  readonly first: number;
  readonly count: number;
}

interface Version {
  readonly value: number;
  readonly issuedMs: number;
  /** If the sector ever had this version, it got it before this time. */
  landedMs: number;
  /** From this time on, hosts know of a later version. */
  supersededMs: number;
}

/** A command in flight. The caller does nothing more if it fails or is never answered. */
export interface Issued {
  answered(): void;
}

interface OpenCopy {
  readonly source: SectorRange;
  readonly target: number;
  /** For each sector of the target, the versions that the copy may give it. */
  readonly versions: Version[][];
}

const never = Number.POSITIVE_INFINITY;

export class CrashHistory {
  readonly #clock: { readonly nowMs: number };
  readonly #versions: Version[][];
  readonly #atomic: { readonly first: number; readonly versions: readonly Version[] }[] = [];
  readonly #copies = new Set<OpenCopy>();
  #lastMs = 0;

  constructor(clock: { readonly nowMs: number }, image: Image) {
    this.#clock = clock;
    this.#versions = image.map((value) => [
      { value, issuedMs: -1, landedMs: -1, supersededMs: never },
    ]);
  }

  /** The time. It grows with each call, so that events of one instant keep their order. */
  nowMs(): number {
    this.#lastMs = Math.max(this.#lastMs + 1e-8, this.#clock.nowMs);
    return this.#lastMs;
  }

  /** A write, or an unmap if the values are 0. */
  write(first: number, values: Image, isAtomic = false): Issued {
    const issuedMs = this.nowMs();
    const versions = values.map((value, at) => this.#add(first + at, value, issuedMs));
    if (isAtomic) this.#atomic.push({ first, versions });
    const alternatives = versions.map((version) => [version]);
    return { answered: () => this.#land(first, alternatives, issuedMs) };
  }

  /** The target gets whatever the source holds at some time before the copy ends. */
  copy(source: SectorRange, target: number): Issued & { failed(): void } {
    const issuedMs = this.nowMs();
    const versions = Array.from({ length: source.count }, (): Version[] => []);
    const copy = { source, target, versions };
    this.#copies.add(copy);
    for (let at = 0; at < source.count; at += 1) {
      for (const value of this.possible(source.first + at)) this.#carry(copy, at, value, issuedMs);
    }
    return {
      answered: () => {
        this.#copies.delete(copy);
        this.#land(target, versions, issuedMs);
      },
      // What it has read may still land, but it reads nothing more.
      failed: () => this.#copies.delete(copy),
    };
  }

  /** `answered` describes a sector that cannot have had its value, or returns null. */
  read(first: number): { answered(values: Image): string | null } {
    const issuedMs = this.nowMs();
    return {
      answered: (values) =>
        values.map((value, at) => this.#show(first + at, value, issuedMs)).find(Boolean) ?? null,
    };
  }

  /** Both outcomes tell the host something about the sector, as a read does. */
  compareAndWrite(sector: number, expected: number, value: number) {
    const issuedMs = this.nowMs();
    const version = this.#add(sector, value, issuedMs);
    return {
      answered: (): string | null => {
        const wrong = this.#show(sector, expected, issuedMs);
        this.#land(sector, [[version]], issuedMs);
        return wrong;
      },
      miscompared: (): void => {
        version.supersededMs = version.issuedMs;
        this.#supersede(sector, issuedMs, (older) => older.value === expected);
      },
    };
  }

  /** The values that the sector may have now. */
  possible(sector: number): number[] {
    const current = this.#versions[sector]!.filter(({ supersededMs }) => supersededMs === never);
    return [...new Set(current.map(({ value }) => value))];
  }

  /** Says why no crash from `earliestMs` on could have left this image, or returns null. */
  check(image: Image, earliestMs = 0): string | null {
    const latest = this.latestCrashMs(image);
    if (typeof latest === "string") return latest;
    if (latest > earliestMs) return null;
    const lost = image.findIndex((value, sector) =>
      this.#having(sector, value).every(({ supersededMs }) => supersededMs <= earliestMs),
    );
    const sector = lost < 0 ? "" : `; sector ${lost} has ${image[lost]}`;
    return `it lacks what hosts knew at ${latest} ms, and must reach ${earliestMs} ms${sector}`;
  }

  /** The time until which a crash could have left this image, or why none could. */
  latestCrashMs(image: Image): number | string {
    let spans = [{ fromMs: -1, toMs: never }];
    for (const [sector, value] of image.entries()) {
      const versions = this.#having(sector, value);
      if (versions.length === 0) return `sector ${sector} has ${value}, which was never written`;
      const before = spans;
      spans = merged(
        before.flatMap(({ fromMs, toMs }) =>
          versions.map(({ issuedMs, supersededMs }) => ({
            fromMs: Math.max(fromMs, issuedMs),
            toMs: Math.min(toMs, supersededMs),
          })),
        ),
      );
      if (spans.length > 0) continue;
      const own = versions.map(({ issuedMs, supersededMs }) => `${issuedMs} to ${supersededMs}`);
      const others = before.map(({ fromMs, toMs }) => `${fromMs} to ${toMs}`);
      return `sector ${sector} had ${value} from ${own}, but earlier sectors fit ${others}`;
    }
    return this.#tornWrite(image) ?? spans.at(-1)!.toMs;
  }

  /** Finds an atomic write of which one sector is there, while another is older than the write. */
  #tornWrite(image: Image): string | null {
    for (const { first, versions } of this.#atomic) {
      const isThere = versions.some(({ value }, at) => {
        // A copy may have brought the value back, without the rest of the write.
        return image[first + at] === value && this.#having(first + at, value).length === 1;
      });
      if (!isThere) continue;
      const { issuedMs } = versions[0]!;
      const at = versions.findIndex((_, at) =>
        this.#having(first + at, image[first + at]!).every(({ landedMs }) => landedMs < issuedMs),
      );
      if (at >= 0) return `the atomic write at sector ${first} lacks sector ${first + at}`;
    }
    return null;
  }

  #having(sector: number, value: number): Version[] {
    return this.#versions[sector]!.filter((version) => version.value === value);
  }

  #add(sector: number, value: number, issuedMs: number): Version {
    const version = { value, issuedMs, landedMs: never, supersededMs: never };
    this.#versions[sector]!.push(version);
    for (const copy of this.#copies) {
      const at = sector - copy.source.first;
      if (at >= 0 && at < copy.source.count) this.#carry(copy, at, value, issuedMs);
    }
    return version;
  }

  #carry(copy: OpenCopy, at: number, value: number, issuedMs: number): void {
    const versions = copy.versions[at]!;
    if (versions.some((version) => version.value === value)) return;
    // The entry comes first, so that two copies in a circle do not carry the value for ever.
    const place = versions.push({ value, issuedMs, landedMs: never, supersededMs: never }) - 1;
    versions[place] = this.#add(copy.target + at, value, issuedMs);
  }

  /** Each sector has got one of its alternatives, after all that had landed by `issuedMs`. */
  #land(first: number, alternatives: readonly Version[][], issuedMs: number): void {
    for (const [at, versions] of alternatives.entries()) {
      this.#supersede(first + at, issuedMs, () => true);
      const nowMs = this.nowMs();
      for (const version of versions) version.landedMs = Math.min(version.landedMs, nowMs);
    }
  }

  #show(sector: number, value: number, issuedMs: number): string | null {
    const shown = this.#having(sector, value).filter(({ supersededMs }) => supersededMs > issuedMs);
    if (shown.length === 0) return `a host got ${value} from sector ${sector}, which is stale`;
    this.#supersede(sector, issuedMs, (older) => older.value !== value);
    if (shown.length === 1) shown[0]!.landedMs = Math.min(shown[0]!.landedMs, this.nowMs());
    return null;
  }

  #supersede(sector: number, landedBeforeMs: number, isGone: (older: Version) => boolean): void {
    const nowMs = this.nowMs();
    for (const older of this.#versions[sector]!) {
      if (older.supersededMs !== never || older.landedMs >= landedBeforeMs) continue;
      if (isGone(older)) older.supersededMs = nowMs;
    }
  }
}

/** Sorts spans of time, drops the empty ones, and joins those that overlap. */
function merged(spans: { fromMs: number; toMs: number }[]): { fromMs: number; toMs: number }[] {
  const joined: typeof spans = [];
  for (const span of spans.sort((a, b) => a.fromMs - b.fromMs)) {
    if (span.fromMs >= span.toMs) continue;
    const last = joined.at(-1);
    if (last === undefined || last.toMs < span.fromMs) joined.push(span);
    else last.toMs = Math.max(last.toMs, span.toMs);
  }
  return joined;
}
