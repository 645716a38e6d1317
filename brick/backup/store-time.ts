import { type BackupStore, StoreError } from "./store/backup-store.ts";

const clockName = "clock";

/**
 * The time by the store's own clock. What is decided by the age of objects does not depend on the
 * clocks of those who ask.
 */
export async function storeNowMs(objects: BackupStore): Promise<number> {
  await objects.put(clockName, [Buffer.from("The date of this file tells the time here.\n")]);
  for await (const { name, storedMs } of objects.list(clockName)) {
    if (name === clockName) return storedMs;
  }
  throw new StoreError("wrong", `${objects.address} does not list what was just stored there`);
}
