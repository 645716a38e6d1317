import assert from "node:assert/strict";
import { test } from "node:test";
import { Decrypter, Encrypter, identityToRecipient } from "age-encryption";
import { Prng } from "../../platform/prng.ts";
import { FakeTime } from "../../platform/testing/fake-time.ts";
import { KiB } from "../../sizes.ts";
import { BackupScene } from "../testing/backup-scene.ts";
import { DamagedObjectError, StoreError, type StoreVersions } from "./backup-store.ts";
import { newIdentity } from "./repository-key.ts";
import { SealedStore } from "./sealed-store.ts";
import { clockOf } from "./testing/fake-clock.ts";
import { MemoryStore } from "./testing/memory-store.ts";
import { namesIn } from "./testing/store-suite.ts";

const prng = new Prng(1);
const random = (bytes: number) => prng.fill(Buffer.alloc(bytes));
const identity = newIdentity(random);

function begin(isEncrypted: boolean) {
  const store = new MemoryStore(clockOf(new FakeTime()));
  const sealed = new SealedStore(store, { identity, isEncrypted, random });
  return { store, sealed, stored: (name: string) => store.objects.get(sealed.storedName(name))! };
}

test("an encrypted object is an age file that another implementation opens", async () => {
  const { sealed, stored } = begin(true);
  const decrypter = new Decrypter();
  decrypter.addIdentity(identity);
  for (const sizeBytes of [0, 1, 64 * KiB, 130 * KiB]) {
    const bytes = random(sizeBytes);
    await sealed.put("a", [bytes]);
    assert.ok(bytes.equals(await decrypter.decrypt(stored("a").bytes)), `${sizeBytes} bytes`);
  }
});

test("an age file that somebody made with the public key is not accepted", async () => {
  const { sealed, stored } = begin(true);
  await sealed.put("a", [Buffer.from("true")]);
  const encrypter = new Encrypter();
  encrypter.addRecipient(await identityToRecipient(identity));
  stored("a").bytes = Buffer.from(await encrypter.encrypt("forged"));
  await assert.rejects(sealed.get("a"), DamagedObjectError);
});

for (const isEncrypted of [true, false]) {
  const kind = isEncrypted ? "an encrypted" : "an unencrypted";

  test(`any range of ${kind} object reads back`, async () => {
    const { sealed } = begin(isEncrypted);
    const bytes = random(200 * KiB);
    await sealed.put("a", [bytes.subarray(0, 5), bytes.subarray(5)]);
    for (let count = 0; count < 30; count += 1) {
      const [fromBytes, lengthBytes] = [prng.between(0, 210 * KiB), prng.between(0, 140 * KiB)];
      const expected = bytes.subarray(fromBytes, fromBytes + lengthBytes);
      assert.ok((await sealed.get("a", { fromBytes, lengthBytes }))!.bytes.equals(expected));
    }
    assert.ok((await sealed.get("a", { lastBytes: 9 }))!.bytes.equals(bytes.subarray(-9)));
  });
}

test("an object that was changed, cut short, spliced or swapped is damaged", async () => {
  for (const isEncrypted of [true, false]) {
    const { sealed, stored } = begin(isEncrypted);
    await sealed.put("a", [random(128 * KiB)]);
    const older = stored("a").bytes;
    for (const name of ["a", "b"]) await sealed.put(name, [random(128 * KiB)]);
    const sound = stored("a").bytes;
    const secondAt = sound.length - 64 * KiB - 16;
    const flipped = (at: number) => Buffer.from(sound).fill(sound[at]! ^ 1, at, at + 1);
    for (const bytes of [
      ...[0, 25, 170, 300, sound.length - 1].map(flipped),
      sound.subarray(0, secondAt),
      sound.subarray(0, secondAt - 64 * KiB - 16),
      Buffer.concat([sound.subarray(0, secondAt), older.subarray(secondAt)]),
      stored("b").bytes,
      Buffer.from("{}"),
    ]) {
      stored("a").bytes = bytes;
      await assert.rejects(sealed.get("a"), DamagedObjectError);
    }
  }
});

test("names that were not made with the repository's key are not listed", async () => {
  const { store, sealed } = begin(true);
  await sealed.put("locks/1", []);
  const other = new SealedStore(store, {
    identity: newIdentity(random),
    isEncrypted: true,
    random,
  });
  await other.put("locks/2", []);
  await store.put("locks/3", []);
  await store.put(sealed.storedName("locks/1").replace("1.", "4."), []);
  assert.deepEqual(await namesIn(sealed, "locks/"), ["locks/1"]);
});

test("an object that a delete marker or a newer version hides is read, and reported", async () => {
  const { clock, seal } = new BackupScene();
  const [originals, latest] = [new MemoryStore(clock), new MemoryStore(clock)];
  await new SealedStore(originals, seal).put("blocks/a", [Buffer.from("locked data")]);
  const reports: string[] = [];
  const onDamage = (what: string) => reports.push(what);
  const versions: StoreVersions = {
    list: (prefix) => originals.list(prefix),
    readersOf: async (name) =>
      originals.objects.has(name)
        ? [
            async () => ({ bytes: Buffer.from("planted"), sizeBytes: 7 }),
            () => Promise.reject(new StoreError("denied", "it is archived")),
            (range) => originals.get(name, range),
          ]
        : [],
    usageOf: async () => null,
    removeReplaced: async () => {},
  };
  const sealed = new SealedStore(Object.assign(latest, { versions }), { ...seal, onDamage });
  const read = async () => (await sealed.get("blocks/a", { lastBytes: 4 }))?.bytes.toString();
  assert.equal(await read(), "data");
  await latest.put(sealed.storedName("blocks/a"), [Buffer.alloc(1000)]);
  assert.equal(await read(), "data");
  assert.equal(await sealed.get("blocks/b"), null);
  assert.equal(reports.filter((what) => /deleted or overwritten blocks\/a/.test(what)).length, 2);
  latest.get = () => Promise.reject(new StoreError("denied", "it has another key"));
  assert.equal(await read(), "data");
  await assert.rejects(sealed.get("blocks/b"), /another key/);
});
