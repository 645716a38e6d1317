/** Thrown when an invariant is violated. The process must then stop serving requests. */
export class AssertionFailure extends Error {
  override readonly name = "AssertionFailure";
}

/** For internal invariants only. Data from the network or a disk must be validated instead. */
export function assert(condition: unknown, what = "an invariant does not hold"): asserts condition {
  if (!condition) throw new AssertionFailure(what);
}

export function assertNever(value: never): never {
  throw new AssertionFailure(`unexpected value ${JSON.stringify(value)}`);
}
