/**
 * The outcomes of finished requests by sequence number: true if committed, false if cancelled. They
 * are run-length encoded: numbers are dense and commit in order, so a few runs suffice.
 */
export class SettledRuns {
  /** Sorted ranges of sequence numbers, as triples: first, end, 1 (committed) or 0 (cancelled). */
  readonly #runs: number[] = [];

  get count(): number {
    return this.#runs.length / 3;
  }

  get(sequence: number): boolean | undefined {
    const at = this.#runAt(sequence);
    return at >= 0 && sequence < this.#runs[at + 1]! ? this.#runs[at + 2] === 1 : undefined;
  }

  /** Records an outcome, unless the sequence number already has one. */
  add(sequence: number, landed: boolean): void {
    const runs = this.#runs;
    const end = landed ? 1 : 0;
    const before = this.#runAt(sequence);
    if (before >= 0 && sequence < runs[before + 1]!) return;
    const after = before + 3;
    const follows = before >= 0 && runs[before + 1] === sequence && runs[before + 2] === end;
    const precedes = after < runs.length && runs[after] === sequence + 1 && runs[after + 2] === end;
    if (follows && precedes) {
      runs[before + 1] = runs[after + 1]!;
      runs.splice(after, 3);
    } else if (follows) runs[before + 1] = sequence + 1;
    else if (precedes) runs[after] = sequence;
    else if (after === runs.length) runs.push(sequence, sequence + 1, end);
    else runs.splice(after, 0, sequence, sequence + 1, end);
  }

  /** Appends a range of sequence numbers with one outcome. It must follow all existing ranges. */
  append(first: number, count: number, landed: boolean): void {
    this.#runs.push(first, first + count, landed ? 1 : 0);
  }

  dropBelow(sequence: number): void {
    const runs = this.#runs;
    let at = 0;
    while (at < runs.length && runs[at + 1]! <= sequence) at += 3;
    if (at === runs.length) runs.length = 0;
    else if (at > 0) runs.splice(0, at);
    if (runs.length > 0 && runs[0]! < sequence) runs[0] = sequence;
  }

  *[Symbol.iterator](): IterableIterator<{ first: number; count: number; landed: boolean }> {
    const runs = this.#runs;
    for (let at = 0; at < runs.length; at += 3) {
      const first = runs[at]!;
      yield { first, count: runs[at + 1]! - first, landed: runs[at + 2] === 1 };
    }
  }

  /** The index of the last triple whose range starts at or before `sequence`, or -3 if none. */
  #runAt(sequence: number): number {
    let at = this.#runs.length - 3;
    while (at >= 0 && this.#runs[at]! > sequence) at -= 3;
    return at;
  }
}
