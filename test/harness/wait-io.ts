import { setTimeout as sleep } from "node:timers/promises";

/** Tests in real time fail only on a hang. This limit is no promise of END's. */
export const hangMsMax = 150_000;

const pauseMsMax = 1000;

export interface WaitOptions {
  readonly limitMs?: number;
  /** Says what was found instead, for the error. */
  readonly found?: () => string;
}

/** Polls `holds` until it is true. Throws what it throws, or an error after the limit. */
export async function waitFor(
  what: string,
  holds: () => boolean | Promise<boolean>,
  { limitMs = hangMsMax, found = () => "" }: WaitOptions = {},
): Promise<void> {
  const endMs = performance.now() + limitMs;
  for (;;) {
    const askedMs = performance.now();
    if (await holds()) return;
    if (askedMs > endMs) throw new Error(`${what}: not within ${limitMs} ms ${found()}`);
    // A costly question is asked less often, or it would slow down what it waits for.
    await sleep(Math.min(pauseMsMax, 25 + 5 * (performance.now() - askedMs)));
  }
}

/** Whether the promise is fulfilled. */
export function succeeds(attempt: Promise<unknown>): Promise<boolean> {
  return attempt.then(
    () => true,
    () => false,
  );
}
