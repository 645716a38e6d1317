/**
 * The history of one sector that many initiators increment with COMPARE AND WRITE: each reads the
 * counter, and writes the next value only if the sector is unchanged. Each attempt also writes a
 * unique id (its mark), so that every increment can be traced to one attempt.
 */

/** A counter's value, and the id (`mark`) of the attempt that wrote it. Both start at 0. */
export interface CounterContent {
  value: number;
  mark: number;
}

/** The result of a COMPARE AND WRITE. "unknown" after a lost connection or an abort. */
export type Outcome = "written" | "miscompared" | "unknown";

interface Attempt {
  /** The attempt replaces `value` by `value` + 1. */
  value: number;
  mark: number;
  /** When the attempt began and ended, as positions in the order of observed events. */
  beganAt: number;
  endedAt: number;
  outcome: Outcome | null;
}

export class CounterHistory {
  readonly #attempts: Attempt[] = [];
  /** For each counter value, the id of the attempt that wrote it, as reads showed. */
  readonly #makers: number[] = [0];
  readonly #forks: string[] = [];
  #now = 0;

  /** Records a read's result. Read once more after all writes to the counter have completed. */
  read(content: CounterContent): void {
    const maker = this.#makers[content.value];
    if (maker === undefined) this.#makers[content.value] = content.mark;
    else if (maker !== content.mark) {
      this.#forks.push(`value ${content.value} was made by ${maker} and by ${content.mark}`);
    }
  }

  /** Records the start of an attempt to increment `value`. A retry may reuse the id `mark`. */
  begin(value: number, mark: number): (outcome: Outcome) => void {
    const attempt: Attempt = {
      value,
      mark,
      beganAt: this.#now++,
      endedAt: Number.POSITIVE_INFINITY,
      outcome: null,
    };
    this.#attempts.push(attempt);
    return (outcome) => {
      attempt.outcome = outcome;
      attempt.endedAt = this.#now++;
    };
  }

  /** Describes every contradiction in the history, given the final content. */
  violations(last: CounterContent): string[] {
    this.read(last);
    const found = [...this.#forks];
    const byMark = Map.groupBy(this.#attempts, (attempt) => attempt.mark);
    for (let value = 1; value < this.#makers.length; value += 1) {
      const maker = this.#makers[value];
      const made = (byMark.get(maker ?? -1) ?? []).filter((attempt) => mayHaveMade(attempt, value));
      if (made.length === 0) found.push(`value ${value} was made by nobody`);
    }
    if (this.#makers.length !== last.value + 1) {
      found.push(`value ${this.#makers.length - 1} was read, but ${last.value} is there`);
    }
    for (const attempts of byMark.values()) {
      const written = attempts.filter((attempt) => attempt.outcome === "written");
      if (written.length > 1) found.push(`mark ${attempts[0]!.mark} was written twice`);
    }
    for (const attempt of this.#attempts) found.push(...this.#judge(attempt, byMark));
    return found;
  }

  #judge(attempt: Attempt, byMark: ReadonlyMap<number, readonly Attempt[]>): string[] {
    const { value, mark, outcome, endedAt } = attempt;
    const maker = this.#makers[value + 1];
    if (outcome === "written" && maker !== mark) {
      return [`the update of ${value} by ${mark} was lost: ${maker ?? "nobody"} made ${value + 1}`];
    }
    if (outcome !== "miscompared") return [];
    // A miscompare is justified only if another attempt could have changed the value by then. That
    // includes an earlier, unanswered try of the same update.
    const reason = (byMark.get(maker ?? -1) ?? []).some(
      (other) => other !== attempt && mayHaveMade(other, value + 1) && other.beganAt < endedAt,
    );
    return reason ? [] : [`${mark} was told a miscompare while ${value} was there`];
  }
}

function mayHaveMade(attempt: Attempt, value: number): boolean {
  return attempt.value + 1 === value && attempt.outcome !== "miscompared";
}

const magic = 0x454e4463;
export const counterBytes = 512;

/** Encodes a counter sector: "ENDc", value (6 bytes), mark (6), big-endian and repeated. */
export function encodeCounter({ value, mark }: CounterContent): Buffer {
  const bytes = Buffer.alloc(counterBytes);
  if (mark === 0) return bytes;
  for (let at = 0; at + 16 <= counterBytes; at += 16) {
    bytes.writeUInt32BE(magic, at);
    bytes.writeUIntBE(value, at + 4, 6);
    bytes.writeUIntBE(mark, at + 10, 6);
  }
  return bytes;
}

/** Decodes a counter sector. Null if it holds no counter, or a torn one. */
export function decodeCounter(bytes: Buffer): CounterContent | null {
  const content = { value: bytes.readUIntBE(4, 6), mark: bytes.readUIntBE(10, 6) };
  return encodeCounter(content).equals(bytes) ? content : null;
}
