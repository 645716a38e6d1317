import type { Clock } from "../../platform/platform.ts";
import { StoreError } from "./backup-store.ts";
import { ServerLink } from "./server-link.ts";

/** A backup server's answer, or its failure. */
export interface ServerAnswer<T> {
  readonly link: ServerLink;
  readonly value: T | StoreError;
}

/** The hedging interval: each time it passes, one more server is queried. */
const slowMs = 1000;
/** One server is waited for this long, plus a multiple of the usual latency. */
const aloneMs = 10_000;
const aloneLatencies = 4;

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
    link
      .inTurn(promise, () => ask(link))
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

/**
 * Asks the one server that has the answer. Returns null if it fails, or is much slower than usual.
 * Doing without a server multiplies the traffic, so at most `avoidedMax` are given up as slow.
 */
export function askAlone<T>(
  clock: Clock,
  link: ServerLink,
  { links, avoidedMax }: { readonly links: readonly ServerLink[]; readonly avoidedMax: number },
  ask: (link: ServerLink) => Promise<T>,
): Promise<T | null> {
  const { promise, resolve, reject } = Promise.withResolvers<T | null>();
  const timer = clock.after(aloneMs + aloneLatencies * ServerLink.usualMs(links), () => {
    if (links.filter((other) => other !== link && other.isAvoided()).length >= avoidedMax) return;
    link.noteSlow();
    resolve(null);
  });
  link
    .inTurn(promise, () => ask(link))
    .then(resolve, (error) => (error instanceof StoreError ? resolve(null) : reject(error)))
    .finally(() => timer.cancel());
  return promise;
}
