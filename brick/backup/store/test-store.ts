import { pauseFor } from "../../platform/pause.ts";
import type { Clock } from "../../platform/platform.ts";
import { MiB } from "../../sizes.ts";
import {
  type BackupStore,
  canReadVersions,
  isLocked,
  StoreError,
  type StoreFault,
  unlessLocked,
} from "./backup-store.ts";

/** The result of one check of `endisk repository test`. */
export interface StoreCheck {
  what: string;
  ok: boolean;
  /** The check's duration if it passed, or else the error message with advice. */
  result: string;
}

/** The store reported success but misbehaved. */
class WrongStoreError extends Error {
  override readonly name = "WrongStoreError";
}

const objectBytes = 4 * MiB;
const lockMs = 5000;
/** Extra wait for a lock to expire, because some stores round times to whole seconds. */
const lockMarginMs = 1500;

/**
 * Checks a store's actual behaviour with temporary objects. `random` must differ between concurrent
 * tests. It takes a few seconds, because it waits for a lock to expire.
 */
export async function testStore(
  store: BackupStore,
  clock: Clock,
  random: (bytes: number) => Buffer,
): Promise<StoreCheck[]> {
  const folder = `test/${random(8).toString("hex")}`;
  const name = `${folder}/object`;
  const first = random(objectBytes);
  const second = random(1000);
  const checks: StoreCheck[] = [];
  const check = async (what: string, action: () => Promise<string | undefined>) => {
    const fromMs = clock.nowMs();
    try {
      const said = await action();
      const result = said ?? `${Math.round(clock.nowMs() - fromMs)} ms`;
      checks.push({ what, ok: true, result });
    } catch (error) {
      checks.push({ what, ok: false, result: faultText(error) });
    }
    return checks.at(-1)!.ok;
  };

  const links = store.links ?? [];
  await Promise.all(
    links.map((link) => check(`reach ${link.name}`, () => link.try().then(nothing))),
  );
  const isWritten = await check("write 4 MiB", () => store.put(name, [first]).then(nothing));
  // If the write failed, all further checks would fail for the same reason.
  if (!isWritten) return checks;
  await check("read it back", () => expectBytes(store, name, first));
  await check("read a part of it", async () => {
    const range = { fromBytes: 1_000_000, lengthBytes: 65_536 };
    const part = (await store.get(name, range))?.bytes;
    if (part?.equals(first.subarray(1_000_000, 1_065_536))) return undefined;
    throw new WrongStoreError("the store sent other bytes than those asked for");
  });
  await check("list it", () => expectListed(store, folder, name));
  await check("replace it", async () => {
    if ((await unlessLocked(store.put(name, [second]))) === null) return lockedByStore;
    await expectBytes(store, name, second);
    // A prune reads an object's new version before it deletes the old one.
    const { versions } = store;
    if (!(await versions?.usageOf(name))) return;
    if (!(await canReadVersions(store, name))) {
      throw new StoreError("denied", "the bucket is versioned, so the key needs GetObjectVersion");
    }
    await unlessLocked(versions!.removeReplaced(name, async () => true));
    return expectBytes(store, name, second);
  });
  await check("lock an object", () => tryLock(store, clock, `${folder}/locked`));
  await check("delete it", async () => {
    if ((await unlessLocked(store.remove([name]))) === null) return lockedByStore;
    if ((await store.get(name)) === null) return undefined;
    throw new WrongStoreError("the store still has the object after deleting it");
  });
  return checks;
}

const lockedByStore = "not yet: the store locks new objects automatically";
const nothing = () => undefined;

async function expectBytes(store: BackupStore, name: string, bytes: Buffer): Promise<undefined> {
  const found = await store.get(name);
  if (found === null) throw new WrongStoreError("the object that was just written is not there");
  if (!found.bytes.equals(bytes)) throw new WrongStoreError("the store has other bytes than sent");
}

async function expectListed(store: BackupStore, folder: string, name: string): Promise<undefined> {
  for await (const found of store.list(`${folder}/`)) {
    if (found.name === name && found.sizeBytes === objectBytes) return;
  }
  throw new WrongStoreError("the object that was just written is not in the list");
}

const reasonsAgainstLocks: Partial<Record<StoreFault, string>> = {
  unsupported: "here",
  denied: "with a key that lacks GetObjectRetention or PutObjectRetention",
};

/** Locks are optional, so a store without them passes. */
async function tryLock(store: BackupStore, clock: Clock, name: string): Promise<string> {
  await store.put(name, [Buffer.from("locked")]);
  const untilMs = clock.wallMs() + lockMs;
  try {
    await store.lock(name, untilMs);
  } catch (error) {
    await unlessLocked(store.remove([name]));
    const lack = error instanceof StoreError && reasonsAgainstLocks[error.fault];
    if (!lack) throw error;
    return `not possible, so backups cannot be locked ${lack} (${error.message})`;
  }
  const refusal = await store.remove([name]).then(nothing, (error: unknown) => error);
  if ((await store.get(name)) === null) {
    throw new WrongStoreError("the store deleted a locked object");
  }
  if (!isLocked(refusal)) {
    throw refusal ?? new WrongStoreError("the store reports deletions that it does not carry out");
  }
  await pauseFor(clock, untilMs + lockMarginMs - clock.wallMs());
  const isReadable = await canReadVersions(store, name);
  await unlessLocked(store.remove([name]));
  if (isReadable) return "it could not be deleted before its time";
  throw new StoreError("denied", "the versions of a locked object cannot be listed and read");
}

const advice: Readonly<Record<StoreFault, string>> = {
  unreachable: "check the network and the endpoint",
  denied: "check the credentials and what they allow",
  full: "free space or raise the quota",
  locked: "the store locks objects by itself: see the retention of the bucket",
  unsupported: "use another store",
  wrong: "check the address",
};

function faultText(error: unknown): string {
  if (error instanceof WrongStoreError) return `${error.message}: do not trust it with backups`;
  if (error instanceof StoreError) return `${error.message}; ${advice[error.fault]}`;
  throw error;
}
