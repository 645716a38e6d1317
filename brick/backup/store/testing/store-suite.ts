import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Prng } from "../../../platform/prng.ts";
import { type BackupStore, StoreError, type StoreFault } from "../backup-store.ts";

/** The conformance tests that every `BackupStore` must pass. */

export interface StoreRig {
  readonly store: BackupStore;
  /** The current time on the clock that the store uses to expire locks. */
  nowMs(): number;
  sleep(forMs: number): Promise<void>;
  close(): Promise<void>;
}

/** The real clock and sleep, for testing stores that do not run in simulated time. */
export const realTime: Pick<StoreRig, "nowMs" | "sleep"> = {
  nowMs: Date.now,
  sleep: (forMs) => new Promise((resolve) => setTimeout(resolve, forMs)),
};

export interface StoreTraits {
  /**
   * How the store treats a put over a locked object. A versioned store "hides" it under a new
   * version.
   */
  readonly locks: "refuses" | "hides" | "unsupported";
  /** A fresh name prefix, for stores in which earlier test runs left locked objects. */
  readonly folder?: string;
}

export function examineStore(
  kind: string,
  traits: StoreTraits,
  open: () => Promise<StoreRig>,
): void {
  const folder = traits.folder ?? "test";
  const examine = (what: string, body: (store: BackupStore, rig: StoreRig) => Promise<void>) =>
    test(what, async () => {
      const rig = await open();
      try {
        await body(rig.store, rig);
      } finally {
        await rig.close();
      }
    });

  describe(`${kind}: store`, () => {
    examine("an object is read back as it was put, and replaced as a whole", async (store) => {
      const name = `${folder}/whole`;
      await store.put(name, [Buffer.from("abc"), Buffer.alloc(0), Buffer.from("defg")]);
      assert.deepEqual(await textOf(store, name), ["abcdefg", 7]);
      await store.put(name, [Buffer.from("hi")]);
      assert.deepEqual(await textOf(store, name), ["hi", 2]);
      await store.put(name, []);
      assert.deepEqual(await textOf(store, name), ["", 0]);
      await store.remove([name]);
    });

    examine("a store that has an object does not count as empty", async (store) => {
      // Layers on top of a store lack this method.
      if (store.anyContent === undefined) return;
      await store.put(`${folder}/any`, [Buffer.from("abc")]);
      assert.notEqual(await store.anyContent(), null);
      await store.remove([`${folder}/any`]);
    });

    examine("an object of 3 MB keeps every byte", async (store) => {
      const name = `${folder}/large`;
      const bytes = new Prng(5).fill(Buffer.alloc(3_000_001));
      await store.put(name, [bytes.subarray(0, 1000), bytes.subarray(1000)]);
      const found = await store.get(name);
      assert.ok(found?.bytes.equals(bytes));
      const range = await store.get(name, { fromBytes: 1_999_999, lengthBytes: 65_536 });
      assert.ok(range?.bytes.equals(bytes.subarray(1_999_999, 1_999_999 + 65_536)));
      await store.remove([name]);
    });

    examine("a range stops at the end of the object", async (store) => {
      const name = `${folder}/range`;
      await store.put(name, [Buffer.from("0123456789")]);
      const read = async (fromBytes: number, lengthBytes: number) =>
        textOf(store, name, { fromBytes, lengthBytes });
      assert.deepEqual(await read(2, 3), ["234", 10]);
      assert.deepEqual(await read(8, 100), ["89", 10]);
      assert.deepEqual(await read(10, 5), ["", 10]);
      assert.deepEqual(await read(500, 5), ["", 10]);
      assert.deepEqual(await read(3, 0), ["", 10]);
      assert.deepEqual(await textOf(store, name, { lastBytes: 4 }), ["6789", 10]);
      assert.deepEqual(await textOf(store, name, { lastBytes: 40 }), ["0123456789", 10]);
      assert.deepEqual(await textOf(store, name, { lastBytes: 0 }), ["", 10]);
      await store.put(name, []);
      assert.deepEqual(await read(0, 5), ["", 0]);
      assert.deepEqual(await textOf(store, name, { lastBytes: 4 }), ["", 0]);
      await store.remove([name]);
    });

    examine("a missing object is null, however it is asked for", async (store) => {
      assert.equal(await store.get(`${folder}/missing`), null);
      assert.equal(await store.get(`${folder}/a/b/missing`), null);
      assert.equal(await store.get(`${folder}/missing`, { fromBytes: 5, lengthBytes: 5 }), null);
      assert.equal(await store.get(`${folder}/missing`, { lastBytes: 5 }), null);
    });

    examine("objects are listed in the order of their names", async (store, rig) => {
      // These names are in byte order: "/", digits, upper case, "_", lower case.
      const parts = ["a/B", "a/b/c", "a/b_c", "a0", "a9b", "aB", "a_b", "ab"];
      const names = parts.map((part) => `${folder}/list/${part}`);
      const fromMs = rig.nowMs();
      for (const name of names.toReversed()) await store.put(name, [Buffer.from(name)]);
      assert.deepEqual(await namesIn(store, `${folder}/list/`), names);
      assert.deepEqual(await namesIn(store, `${folder}/list/a/b`), names.slice(1, 3));
      assert.deepEqual(await namesIn(store, `${folder}/list/a`), names);
      assert.deepEqual(await namesIn(store, `${folder}/list/x`), []);
      assert.deepEqual(await namesIn(store, `${folder}/nothing/here/`), []);
      for await (const { name, sizeBytes, storedMs } of store.list(`${folder}/list/`)) {
        assert.equal(sizeBytes, name.length);
        // The store's clock may be skewed, and may round to whole seconds.
        assert.ok(Math.abs(storedMs - fromMs) < 120_000, `${name} was stored at ${storedMs}`);
      }
      await store.remove(names);
    });

    examine("removed objects are gone, and missing ones are no error", async (store) => {
      const names = ["1", "2/3", "2/4"].map((part) => `${folder}/remove/${part}`);
      for (const name of names) await store.put(name, [Buffer.from("x")]);
      await store.remove([names[0]!, `${folder}/remove/none`, names[1]!]);
      assert.deepEqual(await namesIn(store, `${folder}/remove/`), [names[2]]);
      assert.equal(await store.get(names[0]!), null);
      await store.remove(names);
      await store.remove(names);
      await store.remove([]);
      assert.deepEqual(await namesIn(store, `${folder}/remove/`), []);
    });

    examine("objects may be stored, read and removed at the same time", async (store) => {
      const names = Array.from({ length: 20 }, (_, index) => `${folder}/many/${index + 10}`);
      await Promise.all(names.map((name) => store.put(name, [Buffer.from(name)])));
      const found = await Promise.all(names.map((name) => textOf(store, name)));
      assert.deepEqual(
        found,
        names.map((name) => [name, name.length]),
      );
      assert.deepEqual(await namesIn(store, `${folder}/many/`), names);
      await Promise.all([store.remove(names.slice(0, 10)), store.remove(names.slice(5))]);
      assert.deepEqual(await namesIn(store, `${folder}/many/`), []);
    });

    examine("a name that leads elsewhere is refused", async (store) => {
      for (const name of ["", "/etc/passwd", "a/../../b", "a//b", "a/", ".hidden", "a~b", "a b"]) {
        await rejectsWith("wrong", () => store.put(name, [Buffer.from("x")]));
        await rejectsWith("wrong", () => store.get(name));
        await rejectsWith("wrong", () => store.remove([name]));
      }
    });

    if (traits.locks === "unsupported") {
      examine("a store without locks says so", async (store, rig) => {
        const name = `${folder}/no-lock`;
        await store.put(name, [Buffer.from("kept")]);
        await rejectsWith("unsupported", () => store.lock(name, rig.nowMs() + 60_000));
        await store.remove([name]);
        assert.equal(await store.get(name), null);
      });
      return;
    }

    examine("a locked object stays until its time has come", async (store, rig) => {
      const name = `${folder}/locked-${rig.nowMs()}`;
      await store.put(name, [Buffer.from("kept")]);
      await store.lock(name, rig.nowMs() + 3_600_000);
      const expiring = `${name}-briefly`;
      await store.put(expiring, [Buffer.from("kept")]);
      const untilMs = rig.nowMs() + 4000;
      await store.lock(expiring, untilMs);
      await store.lock(name, untilMs);
      await rejectsWith("locked", () => store.remove([name]));
      if (traits.locks === "refuses") {
        await rejectsWith("locked", () => store.put(name, [Buffer.from("other")]));
      }
      assert.deepEqual(await textOf(store, name), ["kept", 4]);
      // Wait an extra second, because some stores round the lock's expiry to whole seconds.
      await rig.sleep(Math.max(0, untilMs + 1100 - rig.nowMs()));
      await store.remove([expiring]);
      assert.equal(await store.get(expiring), null);
      // The second lock of this object has not shortened its first.
      await rejectsWith("locked", () => store.remove([name]));
    });

    if (traits.locks === "hides") {
      examine("a lock protects a version between those of an intruder", async (store, rig) => {
        const name = `${folder}/versions-${rig.nowMs()}`;
        const texts = ["planted", "ours", "hiding"];
        for (const text of texts) await store.put(name, [Buffer.from(text)]);
        await store.lock(name, rig.nowMs() + 3_600_000);
        await rejectsWith("locked", () => store.remove([name]));
        const readers = await store.versions!.readersOf(name);
        const left = await Promise.all(readers.map((read) => read()));
        assert.deepEqual(
          left.map((found) => found?.bytes.toString()),
          texts,
        );
      });
    }

    examine("what is not there cannot be locked", async (store, rig) => {
      await rejectsWith("wrong", () => store.lock(`${folder}/missing`, rig.nowMs() + 1000));
    });
  });
}

async function textOf(
  store: BackupStore,
  name: string,
  range?: Parameters<BackupStore["get"]>[1],
): Promise<readonly [string, number] | null> {
  const found = await store.get(name, range);
  return found === null ? null : [found.bytes.toString(), found.sizeBytes];
}

export async function namesIn(store: BackupStore, prefix: string): Promise<string[]> {
  const names: string[] = [];
  for await (const { name } of store.list(prefix)) names.push(name);
  return names;
}

/** Fails unless the call rejects with a StoreError of this fault. */
export async function rejectsWith(fault: StoreFault, call: () => Promise<unknown>): Promise<void> {
  await assert.rejects(
    async () => call(),
    (error) => {
      assert.ok(error instanceof StoreError, String(error));
      assert.equal(error.fault, fault, error.message);
      return true;
    },
  );
}
