import assert from "node:assert/strict";
import { test } from "node:test";
import { isRotating, secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { secretIdOf } from "../../../brick/crypt/cluster-secrets.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { secretHandoverMessage } from "../../../control/node/secret-rotation.ts";
import { resealedMax } from "../../../control/state/bricks/secret-commands.ts";
import { messageType } from "../../formats/message-table.ts";
import { sized } from "../../tiers/run-size.ts";
import { firstSecret } from "../engine/secret-files.ts";
import { seedDefault } from "../engine/sim-bricks.ts";
import { addSealedSecrets, countOpened, rotationEffect } from "./rotation-verb.ts";
import { VerbScene } from "./verb-scene.ts";

/** Rotations of the cluster's secret while bricks are down, join, leave or cannot write. */

async function begin(bricks = 3, hosts = 1) {
  const scene = await VerbScene.begin(seedDefault, { bricks, timing: {} });
  await addSealedSecrets(scene, hosts);
  const { cluster } = scene;
  const record = () => secretOf(scene.state);
  return {
    ...{ scene, cluster, world: cluster.world, files: cluster.secretFiles, record },
    rotate: (without: BrickNumber[] = []) =>
      scene.order((api) => api("POST /v1/secret/rotate", { without })),
    finished: async () => {
      await scene.cluster.until(() => record().id !== "" && !isRotating(record()));
      await cluster.run(1000);
    },

    /** The problems of the secret in the status, each as its code and what is being done. */
    problems: async () => {
      const status = await cluster.world.complete(scene.asking((api) => api("GET /v1/status")));
      assert.ok(status?.ok);
      const all = status.value.health.problems.map(({ code, doing }) => `${code}: ${doing}`);
      return all.filter((text) => /^(?:secret|rotation)_/.test(text)).join("\n");
    },
  };
}

test("sealed secrets open at every step of a rotation, and afterwards not with the old secret", async () => {
  const hosts = resealedMax + 2;
  const { scene, cluster, world, record, rotate } = await begin(3, hosts);
  const sent: Buffer[] = [];
  world.network.filter = (_from, _to, { body }) => sent.push(Buffer.concat(body)) > 0;
  await scene.order((api) => api("POST /v1/join-tokens"));
  await rotate();
  let sawMixed = false;
  while (isRotating(record())) {
    for (const node of cluster.nodes.values()) assert.equal(countOpened(node), 2 * hosts + 3);
    sawMixed ||= record().previous !== null && countOpened(cluster.anyNode()!, firstSecret) < hosts;
    await world.runFor(40);
  }
  assert.ok(sawMixed, "the secrets were sealed anew in several commands");
  await world.runFor(1000);
  assert.equal(rotationEffect(scene), "whole");
  assert.deepEqual(scene.state.joinTokens, {});
  const { secrets, control } = cluster.anyNode()!;
  const recording = Buffer.concat(sent);
  assert.ok(!recording.includes(secrets.current));
  assert.ok(!recording.includes(secrets.current.toString("hex")));
  const kinds = control.events().records.map(({ kind }) => kind);
  assert.deepEqual(kinds.slice(-3), ["rotation_begun", "access_revoked", "secret_rotated"]);
});

test("the cluster remembers that a brick has shown the recovery key, until a rotation", async () => {
  const { cluster, record, rotate, finished } = await begin();
  for (const node of cluster.nodes.values()) {
    let shown: Buffer | null = null;
    node.keyFiles = {
      fault: null,
      isRecoveryKeyUnseen: false,
      get hasShownRecoveryKey() {
        return shown?.equals(node.secrets.current) === true;
      },
      noteRecoveryKeyShown: (secret) => {
        shown = secret;
      },
    };
  }
  await cluster.run(1000);
  assert.equal(record().isKeyShown, undefined);
  await cluster.api("GET /v1/secret/recovery-key");
  await cluster.until(() => record().isKeyShown === true, 2000);
  await rotate();
  await finished();
  assert.equal(record().isKeyShown, undefined);
});

test("a brick that was left out is refused, until it gets a copy of the secret", async () => {
  const { scene, cluster, world, files, record, rotate, finished, problems } = await begin();
  const absent = scene.gateway;
  await scene.cluster.takeDown(absent);
  const refused = await scene.ask((api) => api("POST /v1/secret/rotate"));
  assert.match(JSON.stringify(refused), new RegExp(`is down; .*--without ${absent}`));
  await rotate([absent]);
  await finished();
  cluster.start(absent);
  await world.runFor(20_000);
  assert.equal(scene.state.bricks[absent]!.status, "down");
  assert.equal(secretOf(cluster.node(absent).control.loggedState()).id, "");
  assert.match(await problems(), /^secret_missing/);
  // The copy needs no quorum: it brings the quorum back.
  cluster.crash(scene.leader);
  cluster.crash(absent);
  files.give(absent, files.of(scene.asked).secret);
  cluster.start(absent);
  await scene.cluster.until(() => record().leftOut.length === 0);
  cluster.start(scene.leader);
  await scene.calm();
  assert.equal(rotationEffect(scene), "whole");
  assert.equal(await problems(), "");
  assert.equal(cluster.copiedBytes, 0);
  assert.equal(await scene.load.check(absent, () => "kept"), null);
});

for (const fate of ["removed", "left out"]) {
  test(`a secret that reached a brick which is then ${fate} never comes into force`, async () => {
    const { scene, cluster, files, record, rotate, finished, problems } = await begin();
    const stolen = scene.gateway;
    files.failing.add(scene.asked);
    await rotate();
    await scene.cluster.until(() => files.of(stolen).nextSecret !== null);
    await cluster.run(3000);
    assert.equal(record().id, "", "a brick cannot store it");
    await scene.cluster.takeDown(stolen);
    assert.match(await problems(), /^rotation_unfinished: step 1 .* is down/);
    files.failing.clear();
    if (fate === "left out") await rotate([stolen]);
    else await cluster.submit({ type: "removeBrick", number: stolen, drained: false, force: true });
    await finished();
    assert.notEqual(record().id, secretIdOf(files.of(stolen).nextSecret!));
    assert.equal(rotationEffect(scene), "whole");
    if (fate === "removed") return;
    files.give(stolen, files.of(scene.asked).secret);
    cluster.start(stolen);
    await scene.cluster.until(() => record().leftOut.length === 0);
    assert.equal(files.of(stolen).nextSecret, null, "it does not go on accepting that secret");
  });
}

test("a brick that joins during a rotation gets the new secret", async () => {
  const { scene, cluster, files, rotate, finished } = await begin();
  files.failing.add(scene.asked);
  await rotate();
  await scene.cluster.until(() => files.of(scene.gateway).nextSecret !== null);
  await cluster.run(1000);
  await cluster.join();
  files.failing.clear();
  await finished();
  assert.equal(cluster.nodes.size, 4);
  assert.equal(rotationEffect(scene), "whole");
});

test("a rotation is unfinished while a brick still accepts the old secret", async () => {
  const { scene, cluster, world, files, record, rotate, finished, problems } = await begin();
  const slow = scene.gateway;
  await rotate();
  await scene.cluster.until(() => record().id !== "");
  files.failing.add(slow);
  await world.runFor(5000);
  assert.match(await problems(), new RegExp(`step 2 of 3: waiting for brick ${slow} `));
  // After a restart it has the old secret and the next one, and needs the next.
  cluster.crash(slow);
  files.failing.clear();
  cluster.start(slow);
  await finished();
  assert.equal(rotationEffect(scene), "whole");
});

test("a power cut of all bricks at each write of a secret's file leaves them a common secret", async () => {
  for (let step = 1; step <= 18; step += sized({ gate: 5, release: 1 })) {
    const { scene, cluster, world, rotate, finished } = await begin();
    let steps = 0;
    world.onChange = (_brick, change) => {
      if (!change.includes("the file of") || (steps += 1) !== step) return;
      world.crashAll();
      for (const brick of cluster.bricks) world.after(100, () => cluster.start(brick));
    };
    await rotate();
    await scene.cluster.until(() => steps >= step && cluster.nodes.size === 3);
    await finished();
    assert.equal(rotationEffect(scene), "whole", `step ${step}`);
  }
});

test("a late handover of an earlier draw does not replace the secret that comes into force", async () => {
  const { scene, cluster, world, files, record, rotate } = await begin();
  const late: Buffer[] = [];
  const target = scene.gateway;
  world.network.filter = (_from, to, { type, reply, body }) => {
    if (type === messageType.secretHandover && to === target && !reply) late.push(body[0]!);
    return true;
  };
  files.failing.add(scene.asked);
  await rotate();
  await world.runFor(1000);
  const first = record().rotation!.id;
  const again = late.slice(0, 2);
  // The old leader's requests arrive once a new leader has drawn and handed over another secret.
  await cluster.submit({ type: "drawSecret", id: "0".repeat(16), recipients: [1, 2, 3] });
  await world.runFor(1000);
  const stored = files.of(target).nextSecret;
  assert.notEqual(secretIdOf(stored!), first);
  const answers: string[] = [];
  for (const body of again) {
    const { calls } = cluster.node(scene.leader);
    calls.call(target, secretHandoverMessage, [body], 1000, (reply) => {
      answers.push(reply.ok ? String(reply.body) : "");
    });
  }
  await world.runFor(1000);
  assert.deepEqual(answers, Array(2).fill('{"publicKey":null,"isStored":false}'));
  assert.equal(files.of(target).nextSecret, stored);
});

test("after a forced quorum the survivor finishes the rotation", async () => {
  const { scene, cluster, files, rotate, finished } = await begin();
  const lost = [scene.leader, scene.gateway];
  await rotate();
  await scene.cluster.until(() => files.of(scene.asked).nextSecret !== null);
  for (const brick of lost) cluster.dismiss(brick);
  await cluster.run(5000);
  await scene.order((api) => api("POST /v1/force-quorum", { lost, acceptLoss: true }));
  await finished();
  assert.equal(rotationEffect(scene), "whole");
  assert.notDeepEqual(files.of(scene.asked).secret, files.of(scene.leader).nextSecret);
});

test("status advises a rotation after a brick was removed as lost, until there is one", async () => {
  const { scene, rotate, finished, problems } = await begin();
  const number = scene.gateway;
  await scene.cluster.takeDown(number);
  assert.equal(await problems(), "");
  await scene.order((api) => api("POST /v1/bricks/{number}/remove", { number, lost: true }));
  assert.match(await problems(), /^secret_exposed/);
  await rotate();
  await finished();
  assert.equal(await problems(), "");
});
