import { isDeepStrictEqual } from "node:util";
import type { Clock } from "../../../platform/platform.ts";
import type { Prng } from "../../../platform/prng.ts";
import type { FoundObject, ObjectRange, StoredObject } from "../backup-store.ts";
import { rangeWithin } from "../object-range.ts";
import type { FoundHead, ServerAccess, StoredHead } from "../server-link.ts";
import { MemoryStore } from "./memory-store.ts";

const day = 24 * 3_600_000;

export const lieKinds = ["change", "drop", "invent", "replay", "swap"] as const;
type LieKind = (typeof lieKinds)[number];

/**
 * A store or backup server in the hands of an attacker who has no key. At random it changes,
 * truncates, swaps, replays, drops and invents objects and answers.
 */
export class HostileStore extends MemoryStore implements ServerAccess {
  /** The probability that one answer, or one entry of a listing, is a lie. */
  lieChance = 0;
  /** Every version of every object that it was ever sent. */
  readonly received: { readonly name: string; readonly bytes: Buffer }[] = [];
  /** The names that it was asked to delete. */
  readonly removed = new Set<string>();
  /** The kinds of lies that it has told. One that happened to equal the truth does not count. */
  readonly told = new Set<LieKind>();
  readonly #prng: Prng;

  constructor(clock: Clock, prng: Prng) {
    super(clock, prng.fork());
    this.#prng = prng;
  }

  override async put(name: string, parts: readonly Buffer[]): Promise<void> {
    this.received.push({ name, bytes: Buffer.concat(parts) });
    if (!this.#lies()) await super.put(name, parts);
  }

  override async remove(names: readonly string[]): Promise<void> {
    for (const name of names) this.removed.add(name);
    if (!this.#lies()) await super.remove(names);
  }

  override async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    return this.getWithHead(name, range, 0);
  }

  async getWithHead(
    name: string,
    range: ObjectRange | undefined,
    headBytes: number,
  ): Promise<FoundHead | null> {
    const stored = (await super.get(name))?.bytes ?? null;
    const whole = this.#lies() ? this.#falsify(name, stored) : stored;
    if (whole === null) return null;
    const { from, to } = rangeWithin(whole.length, range);
    const sizeBytes = this.#lies() ? this.#prng.between(0, 2 * whole.length) : whole.length;
    return { bytes: whole.subarray(from, to), sizeBytes, head: whole.subarray(0, headBytes) };
  }

  override list(prefix: string): AsyncIterable<StoredObject> {
    return this.listHeads(prefix, 0);
  }

  async *listHeads(prefix: string, headBytes: number): AsyncIterable<StoredHead> {
    const prng = this.#prng;
    const revived = this.#revived(prefix, headBytes);
    for await (const object of super.list(prefix)) {
      while (revived[0] !== undefined && revived[0].name < object.name) yield revived.shift()!;
      const bytes = this.objects.get(object.name)?.bytes;
      if (bytes === undefined) continue;
      const honest = { ...object, head: bytes.subarray(0, headBytes) };
      if (!this.#lies()) {
        yield honest;
        continue;
      }
      const older = prng.pick(this.received);
      const invented = honest.name.replace(/.$/, (last) => (last === "0" ? "1" : "0"));
      const lies: [LieKind, StoredHead[]][] = [
        ["drop", []],
        ["invent", [honest, honest]],
        ["invent", [honest, { ...honest, name: invented }]],
        [
          "swap",
          [{ ...honest, name: older.name, head: older.bytes.subarray(0, headBytes) }, honest],
        ],
        ["change", [{ ...honest, storedMs: honest.storedMs + prng.between(-100, 100) * day }]],
      ];
      if (headBytes > 0) {
        const head = (this.#falsify(honest.name, bytes) ?? bytes).subarray(0, headBytes);
        lies.push(["change", [{ ...honest, head }]]);
      }
      const [kind, entries] = prng.pick(lies);
      this.told.add(kind);
      yield* entries;
    }
    yield* revived;
  }

  /** Chooses deleted objects to show in a listing, in order. */
  #revived(prefix: string, headBytes: number): StoredHead[] {
    const versions = new Map(this.received.map(({ name, bytes }) => [name, bytes]));
    const names = [...this.removed].filter(
      (name) =>
        name.startsWith(prefix) && versions.has(name) && !this.objects.has(name) && this.#lies(),
    );
    if (names.length > 0) this.told.add("replay");
    return names.sort().map((name) => {
      const bytes = versions.get(name)!;
      return { name, sizeBytes: bytes.length, storedMs: 0, head: bytes.subarray(0, headBytes) };
    });
  }

  #lies(): boolean {
    return this.received.length > 0 && this.#prng.chance(this.lieChance);
  }

  #falsify(name: string, stored: Buffer | null): Buffer | null {
    const prng = this.#prng;
    const other = prng.pick(this.received).bytes;
    const bytes = Buffer.from(stored ?? other);
    const at = prng.between(0, bytes.length - 1);
    const older = this.received.find((version) => version.name === name)?.bytes ?? stored;
    const lies: [LieKind, () => Buffer | null][] = [
      ["drop", () => null],
      [stored === null ? "invent" : "swap", () => other],
      ["replay", () => older],
      ["change", () => bytes.subarray(0, at)],
      ["change", () => bytes.fill(bytes[at]! ^ 1, at, at + 1)],
      ["invent", () => prng.fill(bytes)],
      ["swap", () => Buffer.concat([bytes.subarray(0, at), other.subarray(at)])],
      ["change", () => Buffer.from(bytes.toString("latin1").replace("true", "false"), "latin1")],
    ];
    const [kind, tell] = prng.pick(lies);
    const lie = tell();
    if (!isDeepStrictEqual(lie, stored)) this.told.add(kind);
    return lie;
  }
}
