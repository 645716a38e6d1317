import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { Keyring, WrongMasterKeyError } from "../../../brick/crypt/keyring.ts";
import type { Disk, DiskFile } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { SimWorld } from "../platform/sim-platform.ts";

/** Tests a power cut before each disk call that a brick's store of encryption keys makes. */

const clusterId = "0123456789abcdef".repeat(2);
const oldKey = new Prng(1).fill(Buffer.alloc(64));
const newKey = new Prng(2).fill(Buffer.alloc(64));
const never = new Promise<never>(() => {});

/** Wraps a disk so that, after `callsMax` calls, the next one runs `cut` and all calls hang. */
function cutting(
  disk: Disk,
  callsMax: number,
  cut: () => void,
): { disk: Disk; calls: () => number } {
  let calls = 0;
  const intercept = <T>(act: () => Promise<T>): Promise<T> => {
    calls += 1;
    if (calls <= callsMax) return act();
    if (calls === callsMax + 1) cut();
    return never;
  };
  const fileOf = (file: DiskFile): DiskFile => ({
    read: (...args) => intercept(() => file.read(...args)),
    write: (...args) => intercept(() => file.write(...args)),
    sync: () => intercept(() => file.sync()),
    sizeBytes: () => intercept(() => file.sizeBytes()),
    truncate: (...args) => intercept(() => file.truncate(...args)),
    close: () => intercept(() => file.close()),
  });
  const wrapped: Disk = {
    open: (...args) => intercept(async () => fileOf(await disk.open(...args))),
    list: (...args) => intercept(() => disk.list(...args)),
    remove: (...args) => intercept(() => disk.remove(...args)),
    rename: (...args) => intercept(() => disk.rename(...args)),
    syncFolder: (...args) => intercept(() => disk.syncFolder(...args)),
    freeBytes: () => disk.freeBytes(),
    openKv: (folder) => disk.openKv(folder),
  };
  return { disk: wrapped, calls: () => calls };
}

function open(disk: Disk, masterKey = Buffer.alloc(32, 5)): Promise<Keyring> {
  const prng = new Prng(9);
  return Keyring.open({ disk, clusterId, masterKey, random: (n) => prng.fill(Buffer.alloc(n)) });
}

/** Stores key 1, runs `act` with a power cut after `callsMax` disk calls, and restarts. */
async function run(seed: number, callsMax: number, act: (keyring: Keyring) => Promise<void>) {
  const world = new SimWorld(seed);
  const machine = world.machine(1);
  const before = await world.complete(open(world.platform(1).disk), 1_000);
  await world.complete(before.put(1, Buffer.from(oldKey)), 1_000);
  machine.crash();
  const platform = world.platform(1);
  let whole = false;
  const { disk, calls } = cutting(platform.disk, callsMax, () => machine.crash());
  const keyring = open(disk);
  keyring.then(act).then(() => {
    whole = true;
  });
  await world.runUntil(() => whole || !machine.running, 10_000);
  machine.crash();
  const after = await world.complete(open(world.platform(1).disk), 1_000);
  return { whole, calls: calls(), after, world };
}

test("an interrupted write of a key never damages the keys stored before", async () => {
  for (let callsMax = 1, whole = false; !whole; callsMax += 1) {
    for (const seed of [1, 2, 3]) {
      const ended = await run(seed, callsMax, (keyring) => keyring.put(2, Buffer.from(newKey)));
      whole = ended.whole;
      const { after } = ended;
      assert.equal(after.damagedFiles, 0, `cut before call ${callsMax + 1}`);
      assert.deepEqual(after.keyOf(1), oldKey);
      const found = after.keyOf(2);
      if (found !== null || whole) assert.deepEqual(found, newKey);
    }
  }
});

test("a key whose destruction was interrupted is gone after the next attempt", async () => {
  for (let callsMax = 1, whole = false; !whole; callsMax += 1) {
    for (const seed of [1, 2, 3]) {
      const ended = await run(seed, callsMax, (keyring) => keyring.destroy(1));
      whole = ended.whole;
      const { after, world } = ended;
      if (whole) assert.equal(after.has(1), false);
      const found = after.keyOf(1);
      if (found !== null) assert.deepEqual(found, oldKey);
      await world.complete(after.destroy(1), 1_000);
      assert.deepEqual(world.machine(1).disk.paths(), []);
    }
  }
});

test("a wrong master key fails to open the keyring, and the error names the file", async () => {
  const world = new SimWorld(4);
  const platform = world.platform(1);
  const keyring = await world.complete(open(platform.disk), 1_000);
  await world.complete(keyring.put(12, Buffer.from(oldKey)), 1_000);
  const refused = open(platform.disk, Buffer.alloc(32, 6)).then(
    () => null,
    (error: unknown) => error,
  );
  const error = await world.complete(refused, 1_000);
  assert.ok(error instanceof WrongMasterKeyError);
  assert.equal(error.path, "keys/00012.key");
});

test("destroying a key also wipes what a failed write of it has left", async () => {
  for (const call of ["open", "rename", "syncFolder"] as const) {
    const world = new SimWorld(4);
    const { disk } = cutting(world.platform(1).disk, Number.POSITIVE_INFINITY, () => {});
    const keyring = await world.complete(open(disk), 1_000);
    const failing = mock.method(disk, call, () => Promise.reject(new Error("no space")));
    await world.complete(assert.rejects(keyring.put(1, Buffer.from(oldKey)), /no space/), 1_000);
    failing.mock.restore();
    await world.complete(keyring.destroy(1), 1_000);
    assert.deepEqual(world.machine(1).disk.paths(), [], call);
  }
});
