/**
 * The history of one sector that many initiators increment with COMPARE AND WRITE: each reads the
 * counter, and writes the next value only if the sector is unchanged. Every new content has a
 * unique mark, so each step of the counter can be traced to one attempt.
 */

/** A counter's value and the mark of the attempt that wrote it; both start at 0. */
export interface CounterContent {
  value: number;
  mark: number;
}

/** "unknown" after a lost connection or an aborted command. */
export type Outcome = "written" | "miscompared" | "unknown";

interface Attempt {
  /** The attempt replaces `value` by `value` + 1. */
  value: number;
  mark: number;
  /** Event numbers, in the order in which the events were observed. */
  beganAt: number;
  endedAt: number;
  outcome: Outcome | null;
}

export class CounterHistory {
  readonly #attempts: Attempt[] = [];
  /** By value, the mark that was read with it. */
  readonly #makers: number[] = [0];
  readonly #forks: string[] = [];
  #now = 0;

  /** Records a read's result. The last read must come after all attempts have completed. */
  read(content: CounterContent): void {
    const maker = this.#makers[content.value];
    if (maker === undefined) this.#makers[content.value] = content.mark;
    else if (maker !== content.mark) {
      this.#forks.push(`value ${content.value} was made by ${maker} and by ${content.mark}`);
    }
  }

  /** Records an attempt to replace `value`; a retry may use the same mark again. */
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
    // A miscompare is right only if another attempt could have replaced the value by then, or an
    // earlier attempt of the same mark whose outcome is unknown.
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

/** Counter, 512 bytes, big-endian: magic[4]="ENDc" value[6] mark[6], repeated; zeros at first. */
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

/** null if the sector holds no counter or a torn one. */
export function decodeCounter(bytes: Buffer): CounterContent | null {
  const content = { value: bytes.readUIntBE(4, 6), mark: bytes.readUIntBE(10, 6) };
  return encodeCounter(content).equals(bytes) ? content : null;
}
