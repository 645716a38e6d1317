import assert from "node:assert/strict";
import { test } from "node:test";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import { keyPutMessage, sealKey } from "../../../brick/crypt/key-messages.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { messageType } from "../../formats/message-table.ts";
import { sized } from "../../tiers/run-size.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

/** Keys of encrypted volumes while bricks crash, stay down and lose files. */

const canary = Buffer.from("canary-of-an-encrypted-volume-".repeat(18)).subarray(0, 512);
const minuteMs = 60_000;

function keyFiles(cluster: SimCluster, brick: BrickNumber): string[] {
  return cluster.world
    .machine(brick)
    .disk.paths()
    .filter((path) => path.startsWith("keys/"));
}

function nameOf(domain: number): string {
  return `keys/${String(domain).padStart(5, "0")}.key`;
}

function read({ disk }: SimCluster, through: BrickNumber, at: number, lengthBytes: number) {
  return disk.read(at, lengthBytes, { through, retry: true });
}

function startErase(cluster: SimCluster, brick: BrickNumber) {
  const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: brick };
  const change = {
    type: "sanitizeStart",
    nexus,
    allowUnrestrictedExit: false,
    method: "crypto",
  } as const;
  return cluster.volumeAt(brick)!.changeUnit(change);
}

function isErasing(cluster: SimCluster): boolean {
  const { units } = cluster.state;
  return units?.[cluster.disk.record.uuid]?.sanitize !== null;
}

/** Waits until every brick runs and knows that the erase is complete. */
async function eraseEnded(cluster: SimCluster): Promise<void> {
  await cluster.until(() => {
    if (cluster.anyNode() === undefined || isErasing(cluster)) return false;
    const { version } = cluster.state;
    return cluster.bricks.every((brick) => {
      const state = cluster.nodes.get(brick)?.control.state();
      return state !== undefined && state.version >= version;
    });
  }, 10 * minuteMs);
}

test("an encrypted volume reads back, and no brick's files hold its plaintext", async () => {
  const cluster = await SimCluster.start({ encrypt: true });
  const places = [0, 3 * 512, grainBytes - 512, 5 * grainBytes];
  for (const at of places) await cluster.disk.write(at, canary);
  const large = Buffer.concat(Array.from({ length: 256 }, () => canary));
  await cluster.disk.write(16 * grainBytes, large, { through: 2 });
  for (const brick of cluster.bricks) {
    for (const at of places) assert.deepEqual(await read(cluster, brick, at, 512), canary);
    assert.deepEqual(await read(cluster, brick, 16 * grainBytes, large.length), large);
    assert.deepEqual(await read(cluster, brick, 16 * grainBytes + 512, 512), canary);
  }
  const { disk } = cluster.world.machine(1);
  assert.ok(disk.paths().some((path) => path.startsWith("log/")));
  for (const brick of cluster.bricks) {
    const machine = cluster.world.machine(brick);
    for (const path of machine.disk.paths()) {
      const file = machine.disk.file(path)!;
      const found = file.read(0, file.sizeBytes).includes("canary-of");
      assert.equal(found, false, `brick ${brick}: ${path}`);
    }
  }
});

test("a brick that joins late or lost its keyring gets the keys from its peers", async () => {
  const cluster = await SimCluster.start({ encrypt: true });
  await cluster.disk.write(0, canary);
  const { keyDomain } = cluster.disk.record;
  const joined = await cluster.join();
  await cluster.until(() => keyFiles(cluster, joined).length === 1);
  assert.deepEqual(await read(cluster, joined, 0, 512), canary);
  cluster.crash(2);
  const { disk } = cluster.world.machine(2);
  // Corrupt the stored, encrypted key by flipping one bit.
  disk.file(nameOf(keyDomain!))!.flipBit(8 * 40);
  cluster.start(2);
  const healed = () => cluster.nodes.get(2)?.keys.keyring.keyCount === 1;
  await cluster.until(() => healed() && cluster.volumeAt(2) !== undefined);
  assert.equal(cluster.node(2).keys.keyring.damagedFiles, 1);
  assert.deepEqual(await read(cluster, 2, 0, 512), canary);
});

test("a brick reports a key that stays missing, and reports its arrival", async () => {
  const cluster = await SimCluster.start({ encrypt: true });
  const { keyDomain } = cluster.disk.record;
  cluster.crash(2);
  cluster.world
    .machine(2)
    .disk.file(nameOf(keyDomain!))!
    .flipBit(8 * 40);
  const { network } = cluster.world;
  network.filter = (_from, to, { type, reply }) => reply || to === 2 || type !== messageType.keyGet;
  const kinds = () => {
    const { records } = cluster.anyNode()!.control.events();
    return records.filter(({ kind }) => kind.startsWith("key_")).map(({ kind }) => kind);
  };
  cluster.start(2);
  await cluster.until(() => kinds().length > 0);
  assert.deepEqual(kinds(), ["key_missing"]);
  const names = cluster.node(2).keys.lackingVolumes.map(({ name }) => name);
  assert.deepEqual(names, [volumeName]);
  network.filter = null;
  await cluster.until(() => kinds().length > 1);
  assert.deepEqual(kinds(), ["key_missing", "key_found"]);
  // The key arrives soon, so the brick reports nothing.
  network.filter = (_from, to, { type, reply }) => reply || to === 3 || type !== messageType.keyGet;
  cluster.crash(3);
  cluster.world
    .machine(3)
    .disk.file(nameOf(keyDomain!))!
    .flipBit(8 * 40);
  cluster.start(3);
  await cluster.until(() => cluster.nodes.get(3) !== undefined);
  await cluster.run(4000);
  network.filter = null;
  await cluster.until(() => cluster.nodes.get(3)?.keys.keyring.keyCount === 1);
  await cluster.run(10_000);
  assert.equal(kinds().length, 2);
});

test("a removed brick destroys its keys, even if it dies meanwhile", async () => {
  for (const dies of [false, true]) {
    const cluster = await SimCluster.start({ bricks: 4, encrypt: true });
    await cluster.disk.write(0, canary);
    const state = () => cluster.node(1).control.state();
    const leaving = 4;
    await cluster.submit({ type: "drainBrick", number: leaving, drain: true });
    await cluster.until(() => {
      const { bricks, shards, attachments } = state();
      const holds = shards.some(({ primary, members, candidates }) =>
        [primary, ...members, ...candidates].includes(leaving),
      );
      const serves = Object.values(attachments).some(({ brick }) => brick === leaving);
      const { voter, moving } = bricks[leaving]!;
      return !holds && !serves && !voter && !moving;
    }, 5 * minuteMs);
    assert.equal(keyFiles(cluster, leaving).length, 1, "it drains, and may be kept after all");
    const drained = { drained: true, force: false };
    await cluster.submit({ type: "removeBrick", number: leaving, ...drained });
    if (dies) {
      cluster.crash(leaving);
      cluster.start(leaving);
    }
    await cluster.until(() => keyFiles(cluster, leaving).length === 0);
    await cluster.run(10_000);
    assert.deepEqual(keyFiles(cluster, leaving), []);
    for (const brick of [1, 2, 3]) assert.equal(keyFiles(cluster, brick).length, 1);
    assert.deepEqual(await read(cluster, 2, 0, 512), canary);
  }
});

test("a brick that was removed while down destroys its keys when it returns", async () => {
  for (const away of sized({ gate: ["off"], release: ["off", "cut off"] })) {
    const cluster = await SimCluster.start({ bricks: 4, encrypt: true });
    await cluster.disk.write(0, canary);
    const { network } = cluster.world;
    const state = () => cluster.node(1).control.state();
    const lost = 4;
    if (away === "off") cluster.crash(lost);
    else network.partition([lost], [1, 2, 3]);
    await cluster.until(() => !isReachable(state().bricks[lost]));
    await cluster.run(2 * minuteMs);
    await cluster.submit({ type: "removeBrick", number: lost, drained: false, force: true });
    // Wait until the other bricks have forgotten the removed brick as a peer.
    await cluster.run(2 * minuteMs);
    assert.equal(keyFiles(cluster, lost).length, 1);
    if (away === "off") cluster.start(lost);
    else network.heal();
    await cluster.until(() => keyFiles(cluster, lost).length === 0);
    await cluster.run(10_000);
    assert.deepEqual(keyFiles(cluster, lost), []);
    for (const brick of [1, 2, 3]) assert.equal(keyFiles(cluster, brick).length, 1);
    assert.deepEqual(await read(cluster, 2, 0, 512), canary);
  }
});

test("a cryptographic erase destroys the key on every brick; the volume stays usable", async () => {
  const cluster = await SimCluster.start({ encrypt: true });
  await cluster.disk.write(0, canary);
  const old = cluster.disk.record.keyDomain!;
  assert.ok((await cluster.world.complete(startErase(cluster, 1), minuteMs)).ok);
  await eraseEnded(cluster);
  const { keyDomain } = cluster.disk.record;
  assert.notEqual(keyDomain, old);
  for (const brick of cluster.bricks) {
    assert.deepEqual(keyFiles(cluster, brick), [nameOf(keyDomain!)]);
  }
  assert.deepEqual(await read(cluster, 1, 0, 512), Buffer.alloc(512));
  await cluster.disk.write(512, canary);
  assert.deepEqual(await read(cluster, 2, 512, 512), canary);
  assert.deepEqual(await read(cluster, 2, 0, 512), Buffer.alloc(512));
});

test("an erase is complete only once an absent brick has destroyed the key as well", async () => {
  const cluster = await SimCluster.start({ encrypt: true });
  await cluster.disk.write(0, canary);
  const old = cluster.disk.record.keyDomain!;
  cluster.crash(3);
  await cluster.until(() => {
    const { bricks } = cluster.state;
    return !isReachable(bricks["3"]);
  });
  assert.ok((await cluster.world.complete(startErase(cluster, 1), minuteMs)).ok);
  await cluster.until(() => cluster.disk.record.keyDomain !== old);
  await cluster.run(minuteMs);
  assert.ok(isErasing(cluster));
  assert.ok(keyFiles(cluster, 3).includes(nameOf(old)));
  assert.ok(!keyFiles(cluster, 1).includes(nameOf(old)));
  cluster.start(3);
  await eraseEnded(cluster);
  assert.ok(!keyFiles(cluster, 3).includes(nameOf(old)));
});

test("an erase interrupted by a crash completes", async () => {
  for (const afterMs of sized({
    gate: [2, 20, 160],
    release: [0, 1, 2, 5, 10, 20, 40, 80, 160, 320, 640],
  })) {
    const cluster = await SimCluster.start({ encrypt: true });
    await cluster.disk.write(0, canary);
    const old = cluster.disk.record.keyDomain!;
    const holder = cluster.volumeHolder(volumeName)!;
    const other = cluster.bricks.find((brick) => brick !== holder)!;
    startErase(cluster, holder);
    await cluster.run(afterMs);
    cluster.crash(holder);
    await cluster.run(2_000);
    await cluster.bringBack(holder);
    await cluster.world.complete(startErase(cluster, other), minuteMs);
    await eraseEnded(cluster);
    for (const brick of cluster.bricks) {
      assert.ok(!keyFiles(cluster, brick).includes(nameOf(old)), `after ${afterMs} ms`);
    }
    assert.deepEqual(await read(cluster, other, 0, 512), Buffer.alloc(512));
  }
});

test("a crash while a volume's key is created leaves either a usable volume or no key", async () => {
  for (const afterMs of sized({ gate: [12], release: [0, 1, 3, 6, 12, 25, 50, 100] })) {
    const cluster = await SimCluster.start({ encrypt: true });
    const first = cluster.disk.record.keyDomain!;
    const uuid = "0f".repeat(16);
    const made = cluster.node(1).keys.make(uuid, 2);
    await cluster.run(afterMs);
    cluster.crash(1);
    void made;
    await cluster.bringBack(1);
    await cluster.run(3 * minuteMs);
    for (const brick of cluster.bricks) {
      assert.deepEqual(keyFiles(cluster, brick), [nameOf(first)], `after ${afterMs} ms`);
    }
    await cluster.disk.write(0, canary, { through: 2 });
    assert.deepEqual(await read(cluster, 1, 0, 512), canary);
  }
});

test("a brick rejects a received key that does not match its recorded check value", async () => {
  const cluster = await SimCluster.start({ encrypt: true });
  const uuid = "0e".repeat(16);
  const check = "00".repeat(16);
  const domain = await cluster.submit({ type: "reserveKeyDomain", uuid, check });
  const { clusterId } = cluster.state;
  const address = { clusterId, domain, to: 2 };
  const secret = Buffer.alloc(32, 7);
  const sealed = sealKey(secret, address, Buffer.from(canary.subarray(0, 64)), Buffer.alloc(12));
  const { calls } = cluster.node(1);
  const reply = calls.request(2, keyPutMessage, { domain, sealed });
  const answered = await cluster.world.complete(reply, 2 * minuteMs);
  assert.equal(answered, false);
  assert.ok(!keyFiles(cluster, 2).includes(nameOf(domain)));
});

test("a destroyed volume's key is gone everywhere", async () => {
  const cluster = await SimCluster.start({ encrypt: true });
  await cluster.destroyVolume(volumeName);
  await cluster.until(() => cluster.bricks.every((brick) => keyFiles(cluster, brick).length === 0));
});

test("erases beyond key number 65,535 leave one key, which reads after a power cut", async (t) => {
  t.mock.property(emptyClusterState, "keyDomainNext", 65_535);
  const cluster = await SimCluster.start({ encrypt: true });
  for (const domain of [65_536, 65_537]) {
    await cluster.world.complete(startErase(cluster, 1));
    await eraseEnded(cluster);
    assert.deepEqual(keyFiles(cluster, 2), [nameOf(domain)]);
  }
  await cluster.disk.write(0, canary, { retry: true });
  await cluster.reboot(...cluster.bricks);
  assert.deepEqual(await read(cluster, 2, 0, 512), canary);
});
