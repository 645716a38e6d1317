import type { Replica } from "../../map/replica/replica-state.ts";
import type { Clock } from "../../platform/platform.ts";

const timeoutMs = 10_000;
const viewCheckMs = 100;

/**
 * Waits for a map entry that has just been proposed. False if the view changes first, or it takes
 * too long. The entry may then still commit.
 */
export function commitsInView(
  clock: Clock,
  replica: Replica,
  committed: Promise<void>,
): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  void committed.then(() => resolve(true));
  // After a view change the commit callback never runs, so poll for a view change too.
  const { view } = replica;
  const untilMs = clock.nowMs() + timeoutMs;
  const checkView = () => {
    if (replica.view?.view !== view?.view || clock.nowMs() >= untilMs) resolve(false);
    else timer = clock.after(viewCheckMs, checkView);
  };
  let timer = clock.after(viewCheckMs, checkView);
  return promise.finally(() => timer.cancel());
}
