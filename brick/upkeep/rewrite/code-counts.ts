/**
 * How much of a branch's data, past records included, has the form that its readers want. A chunk
 * that several grains share counts for each. A branch in copies counts only the grains that still
 * have fragments.
 */
export interface CodeCounts {
  /** The bytes of the chunks that are in fragments of the wanted code. */
  codedBytes: number;
  /** The bytes of the chunks that have another form than the wanted one. */
  waitingBytes: number;
  /** The part of `waitingBytes` that is cold, so that the rewrite is due. */
  dueBytes: number;
  /** The bytes of all chunks, also of those that are too small to be coded. */
  dataBytes: number;
  /** What all copies and fragments of these chunks take. */
  storedBytes: number;
}

const countNames = Object.keys(noCounts()) as (keyof CodeCounts)[];

export function noCounts(): CodeCounts {
  return { codedBytes: 0, waitingBytes: 0, dueBytes: 0, dataBytes: 0, storedBytes: 0 };
}

export function sumOfCounts(all: Iterable<CodeCounts>): CodeCounts {
  const sum = noCounts();
  for (const counts of all) for (const name of countNames) sum[name] += counts[name];
  return sum;
}

/** Adds `more` to a branch's counts, and takes `less` away. */
export function addCounts(
  all: Map<number, CodeCounts>,
  branch: number,
  more: CodeCounts,
  less = noCounts(),
): CodeCounts {
  const sum = all.get(branch) ?? noCounts();
  for (const name of countNames) sum[name] = Math.max(0, sum[name] + more[name] - less[name]);
  all.set(branch, sum);
  return sum;
}
