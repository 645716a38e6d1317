import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, MiB } from "../../../brick/sizes.ts";
import { blockCommand } from "../../../iscsi/testing/initiator.ts";
import { messageType } from "../../formats/message-table.ts";
import { askedCount, sized } from "../../tiers/run-size.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import {
  allow,
  askDeny,
  connect,
  deny,
  nextHost,
  oldHost,
  openSession,
  textWrite,
} from "./testing/hosts.ts";

/** Once `deny` has answered, no command of its host changes what the next host reads or writes. */

const [secret, newSecret] = ["the first secret", "the second secret"];

/** The next host has its grant already, so that nothing but the deny can fence the old one. */
async function begin(options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start(options);
  const leader = cluster.raftLeader;
  const gateway = cluster.otherThan(leader);
  const portal = cluster.otherThan(leader, gateway);
  await cluster.disk.writeText(gateway, 0, "first");
  await allow(cluster, oldHost, { secret });
  await allow(cluster, nextHost, { secret: newSecret });
  return { cluster, leader, gateway, portal };
}

/** Keeps new cluster states from bricks, which still serve until their leases end. */
function keepStale(cluster: SimCluster, ...bricks: BrickNumber[]): void {
  cluster.world.network.filter = (_from, to, { type }) =>
    !bricks.includes(to) || type !== messageType.raft;
}

test("deny waits for a gateway that has not heard of it, also when it is repeated elsewhere", async () => {
  const { cluster, leader, gateway, portal } = await begin();
  const old = await openSession(cluster, gateway, oldHost, secret);
  keepStale(cluster, gateway);
  const first = askDeny(cluster, oldHost, leader);
  await cluster.run(100);
  const repeated = askDeny(cluster, oldHost, portal);
  await cluster.run(100);
  assert.equal(await old.run(...textWrite(0, "old")), "good");
  assert.deepEqual([first.outcome, repeated.outcome], [null, null]);
  keepStale(cluster);
  assert.deepEqual(
    [await cluster.answerTo(first), await cluster.answerTo(repeated)],
    ["ok", "not_found"],
  );
  assert.ok(old.isEnded);
});

test("deny waits even if the leader answers before the asking brick has the entry", async () => {
  const { cluster, leader, gateway, portal } = await begin({ bricks: 5 });
  const old = await openSession(cluster, gateway, oldHost, secret);
  const { control } = cluster.node(portal);
  const submit = control.submit.bind(control);
  control.submit = (...command) => {
    keepStale(cluster, gateway, portal);
    return submit(...command);
  };
  const denied = askDeny(cluster, oldHost, portal);
  await cluster.until(
    () => !(oldHost in cluster.node(leader).control.state().volumes[volumeName]!.access),
  );
  await cluster.run(50);
  keepStale(cluster, gateway);
  await cluster.run(600);
  assert.equal(await old.run(...textWrite(0, "old")), "good");
  assert.equal(denied.outcome, null);
  keepStale(cluster);
  assert.equal(await cluster.answerTo(denied), "ok");
  assert.ok(old.isEnded);
});

test("writes that wait for a limit do not land after the deny, and other hosts' writes do", async () => {
  const { cluster, gateway, portal } = await begin();
  await cluster.api("POST /v1/volumes/{name}/limit", { name: volumeName, iops: 100 });
  const old = await openSession(cluster, portal, oldHost, secret);
  const next = await openSession(cluster, portal, nextHost, newSecret);
  for (let round = 0; round < 4; round += 1) {
    for (let count = 0; count < 100; count += 1) old.post(...textWrite(0, `${round} ${count}`));
    await cluster.run(round === 3 ? 100 : 1000);
  }
  // Only the gateway itself can stop these writes now.
  cluster.lose(portal, messageType.volumeCancel);
  for (let count = 1; count <= 30; count += 1) next.post(...textWrite(1, `next ${count}`));
  await cluster.run(5);
  const denied = askDeny(cluster, oldHost);
  await cluster.until(
    () => !(oldHost in cluster.node(gateway).control.state().volumes[volumeName]!.access),
  );
  await cluster.run(50);
  const seen = await cluster.disk.readText(gateway, 0);
  await cluster.run(1500);
  cluster.lose(null);
  assert.equal(await cluster.answerTo(denied), "ok");
  assert.notEqual(seen, "3 99", "no write was waiting");
  assert.deepEqual(
    [await cluster.disk.readText(gateway, 0), await cluster.disk.readText(gateway, 1)],
    [seen, "next 30"],
  );
});

test("a write that arrives just as its portal learns of the deny does not begin", async () => {
  const { cluster, gateway } = await begin();
  const old = await openSession(cluster, gateway, oldHost, secret);
  cluster.stateListeners.push((brick) => {
    const { access } = cluster.node(brick).control.state().volumes[volumeName]!;
    if (brick === gateway && !(oldHost in access)) old.start(...textWrite(0, "old"));
  });
  await deny(cluster, oldHost);
  await cluster.run(100);
  assert.equal(await cluster.disk.readText(gateway, 0), "first");
});

test("a portal that learns of a deny and a new grant in one step ends sessions and logins", async () => {
  const { cluster, gateway, portal } = await begin();
  const old = await openSession(cluster, portal, oldHost, secret);
  const halfway = connect(cluster, portal, oldHost);
  assert.equal(await halfway.prove(secret), 0);
  cluster.world.machine(portal).freeze(15_000);
  await deny(cluster, oldHost);
  await allow(cluster, oldHost, { secret: newSecret });
  await cluster.disk.writeText(gateway, 0, "new");
  old.post(...textWrite(0, "queued"));
  await cluster.run(15_000);
  await cluster.bringBack(portal);
  old.post(...textWrite(0, "retried"));
  await cluster.run(100);
  assert.ok(old.isEnded);
  assert.equal(await halfway.enter(), 0x0202);
  assert.equal(await connect(cluster, portal, oldHost).logIn(secret), 0x0201);
  assert.equal(await cluster.disk.readText(gateway, 0), "new");
  const again = await openSession(cluster, portal, oldHost, newSecret);
  assert.equal(await again.run(...textWrite(0, "again")), "good");
});

test("a SANITIZE that reaches the leader after the deny erases nothing", async () => {
  const { cluster, leader, gateway, portal } = await begin();
  const old = await openSession(cluster, portal, oldHost, secret);
  let isLate = true;
  cluster.world.network.filter = (from, _to, { type }) =>
    !isLate || from !== portal || type !== messageType.propose;
  old.post(Buffer.from("48020000000000000000", "hex"));
  await cluster.run(50);
  const denied = askDeny(cluster, oldHost, leader);
  await cluster.run(50);
  isLate = false;
  assert.equal(await cluster.answerTo(denied, 10_000), "ok");
  await cluster.run(3000);
  assert.equal(await cluster.disk.readText(gateway, 0), "first");
});

test("a hundred denies at once take less than a second", async () => {
  const { cluster } = await begin();
  const names = Array.from({ length: 100 }, (_, at) => `claim${at}`);
  const made = names.map(async (name) => {
    const api = cluster.at(cluster.raftLeader).send;
    await api("POST /v1/volumes", { name, sizeBytes: MiB });
    await api("POST /v1/volumes/{name}/allow", { name, to: oldHost, secret, exclusive: true });
  });
  await cluster.world.complete(Promise.all(made));
  const denies = names.map((name, at) => askDeny(cluster, oldHost, 1 + (at % 3), name));
  await cluster.until(() => denies.every(({ outcome }) => outcome !== null), 1000);
  assert.deepEqual(new Set(denies.map(({ outcome }) => outcome)), new Set(["ok"]));
});

const faultMs = 9000;
const grainCount = 12;

/** Each harms one brick for longer than its lease, or its messages for a shorter or longer time. */
const faults: Record<string, (cluster: SimCluster, brick: BrickNumber, prng: Prng) => void> = {
  "is frozen": (cluster, brick) => cluster.world.machine(brick).freeze(faultMs),
  "is cut off": (cluster, brick) => cluster.isolate(brick),
  "sends with a delay": (cluster, brick, prng) => {
    const late = cluster.bricks.filter((other) => other !== brick && prng.chance(0.7));
    for (const other of late) cluster.hold(brick, other);
    cluster.world.after(prng.between(50, faultMs), () => cluster.heal());
  },
  "hears of changes late": (cluster, brick, prng) => {
    keepStale(cluster, brick);
    cluster.world.after(prng.between(300, 1000), () => keepStale(cluster));
  },
  "receives with a delay": (cluster, brick, prng) => {
    for (const other of cluster.bricks) if (other !== brick) cluster.hold(other, brick);
    cluster.world.after(prng.between(50, 1000), () => cluster.heal());
  },
};

/**
 * The old host writes through every portal all the time, and never learns that it is denied. With
 * `isRepeated`, the brick that was asked to deny it dies, and another one is asked.
 */
async function fenceUnderFault(seed: number, fault: string, victimIs: string, isRepeated: boolean) {
  const prng = new Prng(seed);
  const cluster = await SimCluster.start({ seed, bricks: 5 });
  const { world, bricks } = cluster;
  const gateway = prng.pick(bricks);
  await cluster.disk.writeText(gateway, 0, "first");
  const victim = victimIs === "gateway" ? gateway : cluster.otherThan(gateway);
  const [asked, other] = bricks.filter((brick) => brick !== victim && brick !== gateway);
  await allow(cluster, oldHost, { secret, exclusive: prng.chance(0.5) });
  let writeCount = 0;
  for (const brick of bricks) {
    const session = await openSession(cluster, brick, oldHost, secret);
    const write = () => {
      writeCount += 1;
      const [cdb, data] = textWrite(prng.between(0, grainCount - 1), `old ${writeCount}`);
      // WRITE SAME of a whole grain stores a chunk first. A short write travels in its map entry.
      session.post(prng.chance(0.2) ? blockCommand(0x41, cdb.readUInt32BE(2), 128) : cdb, data);
      session.takeAnswers();
      if (!session.isEnded) world.after(prng.between(1, brick === victim ? 40 : 200), write);
    };
    write();
  }
  await cluster.run(prng.between(200, 300));
  faults[fault]!(cluster, victim, prng);
  const healedMs = world.clock.nowMs + faultMs;
  await cluster.run(prng.between(0, 20));

  let denied = askDeny(cluster, oldHost, asked);
  if (isRepeated) {
    await cluster.run(prng.between(0, 30));
    cluster.kill(asked!);
    await cluster.boot(asked!);
    denied = askDeny(cluster, oldHost, other);
  }
  while (!["ok", "not_found"].includes((await cluster.answerTo(denied, 20_000))!)) {
    cluster.heal();
    denied = askDeny(cluster, oldHost, other);
  }
  if (fault === "is frozen") assert.ok(world.machine(victim).isFrozen, "deny waited for the thaw");

  const grains = Array.from({ length: grainCount }, (_, grain) => grain);
  const seen: string[] = [];
  for (const grain of grains) {
    if (grain % 2 === 0) await cluster.disk.writeText(other!, grain, "next");
    seen.push(grain % 2 === 0 ? "next" : await cluster.disk.readText(other!, grain));
  }
  assert.ok(
    seen.some((text) => text.startsWith("old")),
    "the old host wrote nothing",
  );
  await allow(cluster, oldHost, { secret: newSecret }, other);
  await cluster.run(Math.max(0, healedMs - world.clock.nowMs));
  cluster.heal();
  await cluster.bringBack(victim);
  await cluster.run(1000);
  for (const grain of grains) assert.equal(await cluster.disk.readText(victim, grain), seen[grain]);
}

const rounds = Array.from({ length: askedCount ?? 1 }, (_, at) => at + 1);

test("nothing lands after a deny while a portal or gateway is frozen, cut off or slow", async () => {
  for (const round of rounds) {
    for (const [row, fault] of Object.keys(faults).entries()) {
      for (const [column, victimIs] of ["portal", "gateway"].entries()) {
        if (sized({ gate: victimIs === "portal", release: false })) continue;
        const seed = 10 * round + 2 * row + column;
        const isRepeated = (round + row + column) % 2 === 0;
        await fenceUnderFault(seed, fault, victimIs, isRepeated).catch((cause) => {
          throw new Error(`seed ${seed}: a ${victimIs} ${fault}`, { cause });
        });
      }
    }
  }
});
