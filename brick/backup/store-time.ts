import { type BackupStore, StoreError } from "./store/backup-store.ts";

const clockName = "clock";
const timeMsMax = Date.UTC(10_000, 0);

/**
 * Reads the store's own clock, by writing an object and listing its timestamp. Decisions based on
 * the age of objects thus do not depend on the clocks of the clusters.
 */
export async function storeNowMs(objects: BackupStore): Promise<number> {
  await objects.put(clockName, [Buffer.from("The date of this file tells the time here.\n")]);
  const nowMs = await lastReadMs(objects);
  if (nowMs !== null) return nowMs;
  throw new StoreError("wrong", `${objects.address} does not list what was just stored there`);
}

/**
 * Like `storeNowMs`, but a full store gives the time of the last reading instead. Deletions use
 * this: a time that is too early only keeps things longer.
 */
export async function storeNowOrEarlierMs(objects: BackupStore): Promise<number> {
  try {
    return await storeNowMs(objects);
  } catch (error) {
    if (!(error instanceof StoreError) || error.fault !== "full") throw error;
    return (await lastReadMs(objects)) ?? 0;
  }
}

async function lastReadMs(objects: BackupStore): Promise<number | null> {
  for await (const { name, storedMs } of objects.list(clockName)) {
    if (name === clockName && storedMs >= 0 && storedMs < timeMsMax) return Math.floor(storedMs);
  }
  return null;
}
