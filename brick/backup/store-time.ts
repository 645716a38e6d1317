import { type BackupStore, StoreError } from "./store/backup-store.ts";

const clockName = "clock";

/**
 * Reads the store's own clock, by writing an object and listing its timestamp. Decisions based on
 * the age of objects thus do not depend on the clocks of the clusters.
 */
export async function storeNowMs(objects: BackupStore): Promise<number> {
  await objects.put(clockName, [Buffer.from("The date of this file tells the time here.\n")]);
  for await (const { name, storedMs } of objects.list(clockName)) {
    if (name === clockName) return storedMs;
  }
  throw new StoreError("wrong", `${objects.address} does not list what was just stored there`);
}
