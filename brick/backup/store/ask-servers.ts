import type { Clock } from "../../host/host.ts";
import { StoreError } from "./backup-store.ts";
import type { ServerLink } from "./server-link.ts";

/** A backup server's answer, or its failure. */
export interface ServerAnswer<T> {
  readonly link: ServerLink;
  readonly value: T | StoreError;
}

/** The hedging interval: each time it passes, one more server is queried. */
const slowMs = 1000;

/**
 * Sends hedged requests to the servers in `order`. `countLacking` returns how many more answers are
 * needed; each failed or slow server causes a request to the next one. Resolves when enough or all
 * servers have answered. Late answers are still appended to the returned list.
 */
export function askServers<T>(
  clock: Clock,
  order: readonly ServerLink[],
  ask: (link: ServerLink) => Promise<T>,
  countLacking: (answers: readonly ServerAnswer<T>[]) => number,
): Promise<readonly ServerAnswer<T>[]> {
  const answers: ServerAnswer<T>[] = [];
  const { promise, resolve, reject } = Promise.withResolvers<readonly ServerAnswer<T>[]>();
  let asked = 0;
  let isSettled = false;
  const askNext = () => {
    const link = order[asked]!;
    asked += 1;
    ask(link)
      .catch((error) => {
        if (error instanceof StoreError) return error;
        throw error;
      })
      .then((value) => {
        answers.push({ link, value });
        goOn();
      })
      .catch(reject);
  };
  let timer = clock.after(slowMs, onSlow);
  function onSlow(): void {
    if (isSettled || asked === order.length) return;
    askNext();
    timer = clock.after(slowMs, onSlow);
  }
  function goOn(): void {
    if (isSettled) return;
    const lacking = countLacking(answers);
    while (lacking > asked - answers.length && asked < order.length) askNext();
    isSettled = lacking <= 0 || answers.length === order.length;
    if (!isSettled) return;
    timer.cancel();
    resolve(answers);
  }
  goOn();
  return promise;
}
