import { StoreError, unlessLocked } from "./store/backup-store.ts";
import type { SealedStore } from "./store/sealed-store.ts";

const clockName = "clock";
/** Where a lock forbids overwriting `clock`, each reading has a name that begins like this. */
export const readingStart = "clock-";
const timeMsMax = Date.UTC(10_000, 0);

/**
 * Reads the store's own clock, by writing an object and listing its timestamp. Decisions based on
 * the age of objects thus do not depend on the clocks of the clusters.
 */
export async function storeNowMs(objects: SealedStore): Promise<number> {
  const text = [Buffer.from("The date of this file tells the time here.\n")];
  let name = clockName;
  if ((await unlessLocked(objects.put(name, text))) === null) {
    name = objects.uniqueName(readingStart);
    await objects.put(name, text);
  }
  const nowMs = await storedMsOf(objects, name);
  if (nowMs !== null) return nowMs;
  throw new StoreError("wrong", `${objects.address} does not list what was just stored there`);
}

/**
 * Like `storeNowMs`, but a full store gives the time of the last reading instead. Deletions use
 * this: a time that is too early only keeps things longer.
 */
export async function storeNowOrEarlierMs(objects: SealedStore): Promise<number> {
  try {
    return await storeNowMs(objects);
  } catch (error) {
    if (!(error instanceof StoreError) || error.fault !== "full") throw error;
    return (await storedMsOf(objects, clockName)) ?? 0;
  }
}

async function storedMsOf(objects: SealedStore, wanted: string): Promise<number | null> {
  for await (const { name, storedMs } of objects.list(wanted)) {
    if (name === wanted && storedMs >= 0 && storedMs < timeMsMax) return Math.floor(storedMs);
  }
  return null;
}
