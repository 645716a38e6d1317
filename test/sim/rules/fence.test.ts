import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, MiB } from "../../../brick/sizes.ts";
import { blockCommand } from "../../../iscsi/testing/initiator.ts";
import { messageType } from "../../formats/message-table.ts";
import { volumeName } from "../sim-cluster.ts";
import { GrantScene, nextHost, oldHost, textWrite } from "./testing/grant-scene.ts";

/** Once `deny` has answered, no command of its host changes what the next host reads or writes. */

const [secret, newSecret] = ["the first secret", "the second secret"];

/** The next host has its grant already, so that nothing but the deny can fence the old one. */
async function begin(options: Parameters<typeof GrantScene.begin>[0] = {}) {
  const grants = await GrantScene.begin(options);
  const { scene } = grants;
  const leader = scene.raftLeader;
  const gateway = scene.otherThan(leader);
  const portal = scene.otherThan(leader, gateway);
  await scene.write(gateway, 0, "first");
  await grants.allow(oldHost, { secret });
  await grants.allow(nextHost, { secret: newSecret });
  return { grants, scene, leader, gateway, portal };
}

/** Keeps new cluster states from bricks, which still serve until their leases end. */
function keepStale({ scene }: GrantScene, ...bricks: BrickNumber[]): void {
  scene.cluster.world.network.filter = (_from, to, { type }) =>
    !bricks.includes(to) || type !== messageType.raft;
}

test("deny waits for a gateway that has not heard of it, also when it is repeated elsewhere", async () => {
  const { grants, scene, leader, gateway, portal } = await begin();
  const old = await grants.session(gateway, oldHost, secret);
  keepStale(grants, gateway);
  const first = grants.askDeny(oldHost, leader);
  await scene.run(100);
  const repeated = grants.askDeny(oldHost, portal);
  await scene.run(100);
  assert.equal(await old.run(...textWrite(0, "old")), "good");
  assert.deepEqual([first.outcome, repeated.outcome], [null, null]);
  keepStale(grants);
  assert.deepEqual(
    [await scene.answerTo(first), await scene.answerTo(repeated)],
    ["ok", "not_found"],
  );
  assert.ok(old.isEnded);
});

test("deny waits even if the leader answers before the asking brick has the entry", async () => {
  const { grants, scene, leader, gateway, portal } = await begin({ bricks: 5 });
  const old = await grants.session(gateway, oldHost, secret);
  const { control } = scene.node(portal);
  const submit = control.submit.bind(control);
  control.submit = (...command) => {
    keepStale(grants, gateway, portal);
    return submit(...command);
  };
  const denied = grants.askDeny(oldHost, portal);
  await scene.until(
    () => !(oldHost in scene.node(leader).control.state().volumes[volumeName]!.access),
  );
  await scene.run(50);
  keepStale(grants, gateway);
  await scene.run(600);
  assert.equal(await old.run(...textWrite(0, "old")), "good");
  assert.equal(denied.outcome, null);
  keepStale(grants);
  assert.equal(await scene.answerTo(denied), "ok");
  assert.ok(old.isEnded);
});

test("writes that wait for a limit do not land after the deny, and other hosts' writes do", async () => {
  const { grants, scene, gateway, portal } = await begin();
  await grants.order((api) =>
    api("POST /v1/volumes/{name}/limit", { name: volumeName, iops: 100 }),
  );
  const old = await grants.session(portal, oldHost, secret);
  const next = await grants.session(portal, nextHost, newSecret);
  for (let round = 0; round < 4; round += 1) {
    for (let count = 0; count < 100; count += 1) old.post(...textWrite(0, `${round} ${count}`));
    await scene.run(round === 3 ? 100 : 1000);
  }
  // Only the gateway itself can stop these writes now.
  scene.lose(portal, messageType.volumeCancel);
  for (let count = 1; count <= 30; count += 1) next.post(...textWrite(1, `next ${count}`));
  await scene.run(5);
  const denied = grants.askDeny(oldHost);
  await scene.until(
    () => !(oldHost in scene.node(gateway).control.state().volumes[volumeName]!.access),
  );
  await scene.run(50);
  const seen = await scene.read(gateway, 0);
  await scene.run(1500);
  scene.lose(null);
  assert.equal(await scene.answerTo(denied), "ok");
  assert.notEqual(seen, "3 99", "no write was waiting");
  assert.deepEqual([await scene.read(gateway, 0), await scene.read(gateway, 1)], [seen, "next 30"]);
});

test("a write that arrives just as its portal learns of the deny does not begin", async () => {
  const { grants, scene, gateway } = await begin();
  const old = await grants.session(gateway, oldHost, secret);
  grants.onState = (brick) => {
    const { access } = scene.node(brick).control.state().volumes[volumeName]!;
    if (brick === gateway && !(oldHost in access)) old.start(...textWrite(0, "old"));
  };
  await grants.deny(oldHost);
  await scene.run(100);
  assert.equal(await scene.read(gateway, 0), "first");
});

test("a portal that learns of a deny and a new grant in one step ends sessions and logins", async () => {
  const { grants, scene, gateway, portal } = await begin();
  const old = await grants.session(portal, oldHost, secret);
  const halfway = grants.connect(portal, oldHost);
  assert.equal(await halfway.prove(secret), 0);
  scene.cluster.world.machine(portal).freeze(15_000);
  await grants.deny(oldHost);
  await grants.allow(oldHost, { secret: newSecret });
  await scene.write(gateway, 0, "new");
  old.post(...textWrite(0, "queued"));
  await scene.run(15_000);
  await scene.back(portal);
  old.post(...textWrite(0, "retried"));
  await scene.run(100);
  assert.ok(old.isEnded);
  assert.equal(await halfway.enter(), 0x0202);
  assert.equal(await grants.connect(portal, oldHost).logIn(secret), 0x0201);
  assert.equal(await scene.read(gateway, 0), "new");
  const again = await grants.session(portal, oldHost, newSecret);
  assert.equal(await again.run(...textWrite(0, "again")), "good");
});

test("a SANITIZE that reaches the leader after the deny erases nothing", async () => {
  const { grants, scene, leader, gateway, portal } = await begin();
  const old = await grants.session(portal, oldHost, secret);
  let isLate = true;
  scene.cluster.world.network.filter = (from, _to, { type }) =>
    !isLate || from !== portal || type !== messageType.propose;
  old.post(Buffer.from("48020000000000000000", "hex"));
  await scene.run(50);
  const denied = grants.askDeny(oldHost, leader);
  await scene.run(50);
  isLate = false;
  assert.equal(await scene.answerTo(denied, 10_000), "ok");
  await scene.run(3000);
  assert.equal(await scene.read(gateway, 0), "first");
});

test("a hundred denies at once take less than a second", async () => {
  const { grants, scene } = await begin();
  const names = Array.from({ length: 100 }, (_, at) => `claim${at}`);
  const made = names.map(async (name) => {
    const api = grants.api(scene.raftLeader);
    await api("POST /v1/volumes", { name, sizeBytes: MiB });
    await api("POST /v1/volumes/{name}/allow", { name, to: oldHost, secret, exclusive: true });
  });
  await scene.cluster.world.complete(Promise.all(made));
  const denies = names.map((name, at) => grants.askDeny(oldHost, 1 + (at % 3), name));
  await scene.until(() => denies.every(({ outcome }) => outcome !== null), 1000);
  assert.deepEqual(new Set(denies.map(({ outcome }) => outcome)), new Set(["ok"]));
});

const faultMs = 9000;
const grainCount = 12;

/** Each harms one brick for longer than its lease, or its messages for a shorter or longer time. */
const faults: Record<string, (grants: GrantScene, brick: BrickNumber, prng: Prng) => void> = {
  "is frozen": ({ scene }, brick) => scene.cluster.world.machine(brick).freeze(faultMs),
  "is cut off": ({ scene }, brick) => scene.isolate(brick),
  "sends with a delay": ({ scene }, brick, prng) => {
    const late = scene.cluster.bricks.filter((other) => other !== brick && prng.chance(0.7));
    for (const other of late) scene.hold(brick, other);
    scene.cluster.world.after(prng.between(50, faultMs), () => scene.heal());
  },
  "hears of changes late": (grants, brick, prng) => {
    keepStale(grants, brick);
    grants.scene.cluster.world.after(prng.between(300, 1000), () => keepStale(grants));
  },
  "receives with a delay": ({ scene }, brick, prng) => {
    for (const other of scene.cluster.bricks) if (other !== brick) scene.hold(other, brick);
    scene.cluster.world.after(prng.between(50, 1000), () => scene.heal());
  },
};

/**
 * The old host writes through every portal all the time, and never learns that it is denied. With
 * `isRepeated`, the brick that was asked to deny it dies, and another one is asked.
 */
async function fenceUnderFault(seed: number, fault: string, victimIs: string, isRepeated: boolean) {
  const prng = new Prng(seed);
  const grants = await GrantScene.begin({ seed, bricks: 5 });
  const { scene } = grants;
  const { world, bricks } = scene.cluster;
  const gateway = prng.pick(bricks);
  await scene.write(gateway, 0, "first");
  const victim = victimIs === "gateway" ? gateway : scene.otherThan(gateway);
  const [asked, other] = bricks.filter((brick) => brick !== victim && brick !== gateway);
  await grants.allow(oldHost, { secret, exclusive: prng.chance(0.5) });
  let writeCount = 0;
  for (const brick of bricks) {
    const session = await grants.session(brick, oldHost, secret);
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
  await scene.run(prng.between(200, 300));
  faults[fault]!(grants, victim, prng);
  const healedMs = world.clock.nowMs + faultMs;
  await scene.run(prng.between(0, 20));

  let denied = grants.askDeny(oldHost, asked);
  if (isRepeated) {
    await scene.run(prng.between(0, 30));
    scene.kill(asked!);
    await scene.start(asked!);
    denied = grants.askDeny(oldHost, other);
  }
  while (!["ok", "not_found"].includes((await scene.answerTo(denied, 20_000))!)) {
    scene.heal();
    denied = grants.askDeny(oldHost, other);
  }
  if (fault === "is frozen") assert.ok(world.machine(victim).isFrozen, "deny waited for the thaw");

  const grains = Array.from({ length: grainCount }, (_, grain) => grain);
  const seen: string[] = [];
  for (const grain of grains) {
    if (grain % 2 === 0) await scene.write(other!, grain, "next");
    seen.push(grain % 2 === 0 ? "next" : await scene.read(other!, grain));
  }
  assert.ok(
    seen.some((text) => text.startsWith("old")),
    "the old host wrote nothing",
  );
  await grants.allow(oldHost, { secret: newSecret }, other);
  await scene.run(Math.max(0, healedMs - world.clock.nowMs));
  scene.heal();
  await scene.back(victim);
  await scene.run(1000);
  for (const grain of grains) assert.equal(await scene.read(victim, grain), seen[grain]);
}

const rounds = Array.from({ length: Number(process.env.FENCE_SEEDS ?? 1) }, (_, at) => at + 1);

test("nothing lands after a deny while a portal or gateway is frozen, cut off or slow", async () => {
  for (const round of rounds) {
    for (const [row, fault] of Object.keys(faults).entries()) {
      for (const [column, victimIs] of ["portal", "gateway"].entries()) {
        const seed = 10 * round + 2 * row + column;
        const isRepeated = (round + row + column) % 2 === 0;
        await fenceUnderFault(seed, fault, victimIs, isRepeated).catch((cause) => {
          throw new Error(`seed ${seed}: a ${victimIs} ${fault}`, { cause });
        });
      }
    }
  }
});
