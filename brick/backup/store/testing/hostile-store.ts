import type { Clock } from "../../../host/host.ts";
import type { Prng } from "../../../host/prng.ts";
import type { FoundObject, ObjectRange, StoredObject } from "../backup-store.ts";
import { rangeWithin } from "../object-range.ts";
import type { FoundHead, ServerAccess, StoredHead } from "../server-link.ts";
import { MemoryStore } from "./memory-store.ts";

const day = 24 * 3_600_000;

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
    for await (const object of super.list(prefix)) {
      const bytes = this.objects.get(object.name)!.bytes;
      const honest = { ...object, head: bytes.subarray(0, headBytes) };
      if (!this.#lies()) {
        yield honest;
        continue;
      }
      const older = prng.pick(this.received);
      const invented = honest.name.replace(/.$/, (last) => (last === "0" ? "1" : "0"));
      yield* prng.pick<StoredHead[]>([
        [],
        [honest, honest],
        [honest, { ...honest, name: invented }],
        [{ ...honest, name: older.name, head: older.bytes.subarray(0, headBytes) }, honest],
        [{ ...honest, storedMs: honest.storedMs + prng.between(-100, 100) * day }],
        [{ ...honest, head: (this.#falsify(honest.name, bytes) ?? bytes).subarray(0, headBytes) }],
      ]);
    }
  }

  #lies(): boolean {
    return this.received.length > 0 && this.#prng.chance(this.lieChance);
  }

  #falsify(name: string, stored: Buffer | null): Buffer | null {
    const prng = this.#prng;
    const other = prng.pick(this.received).bytes;
    const bytes = Buffer.from(stored ?? other);
    const at = prng.between(0, bytes.length - 1);
    const lies = [
      () => null,
      () => other,
      () => this.received.find((version) => version.name === name)?.bytes ?? other,
      () => bytes.subarray(0, at),
      () => bytes.fill(bytes[at]! ^ 1, at, at + 1),
      () => prng.fill(bytes),
      () => Buffer.concat([bytes.subarray(0, at), other.subarray(at)]),
      () => Buffer.from(bytes.toString("latin1").replace("true", "false"), "latin1"),
    ];
    return prng.pick(lies)();
  }
}
