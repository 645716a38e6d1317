import assert from "node:assert/strict";
import { test } from "node:test";
import { holdersOf } from "../../../brick/cluster/holders.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { proposeMessage } from "../../../control/membership/submitter.ts";
import { reportBurst, reportEveryMs } from "../../../control/node/hold-keeper.ts";
import { checkIdle } from "../../../iscsi/connection.ts";
import { beginDrain, endDrain } from "../../../iscsi/drain.ts";
import { loginStatus } from "../../../iscsi/login/login-status.ts";
import { testUnitReady } from "../../../iscsi/testing/initiator.ts";
import { pingAfterIdleMs, pingAnswerMs, silenceMsMax } from "../../../iscsi/wire/limits.ts";
import { type SimSite, TwoSites } from "../mirrors/testing/two-sites.ts";
import {
  allow,
  connect,
  nextHost,
  oldHost,
  openSession,
  textWrite,
} from "../rules/testing/hosts.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { holdVolume } from "../testing/hold-volume.ts";

/** A host holds its volume until it says otherwise, and a forced command ends its session. */

type Session = Awaited<ReturnType<typeof openSession>>;
interface Scene {
  readonly sites: TwoSites;
  readonly bern: SimSite;
  readonly oslo: SimSite;
  readonly name: string;
  readonly host: string;
}

/** A command that takes a volume from its host. `reopen` puts a disk at the same target again. */
interface Taking {
  prepare?(scene: Scene): Promise<unknown>;
  readonly at?: "oslo";
  take(api: Api, scene: Scene, force: boolean): Promise<AdminReply<unknown>>;
  reopen?(scene: Scene): Promise<unknown>;
}

const sizeBytes = 2 * MiB;
const create = ({ bern, name }: Scene) => bern.createVolume(name, { sizeBytes });
const allowTo = ({ bern, name }: Scene, to: string) =>
  bern.call("POST /v1/volumes/{name}/allow", { name, to });
async function addHost(scene: Scene): Promise<void> {
  await scene.bern.call("POST /v1/hosts", { name: scene.host });
  await allowTo(scene, scene.host);
}

const mirrorAt = ({ state }: SimSite, name: string) =>
  Object.values(state.mirrors).find((mirror) => mirror.name === name);
async function addMirror({ sites, bern, oslo, name }: Scene): Promise<void> {
  await bern.call("POST /v1/mirrors", { name, to: "oslo", volumes: [name], mode: "async" });
  await sites.until(() => mirrorAt(oslo, name)?.members[0]?.isCopied === true);
}
async function failBack({ sites, bern, oslo, name }: Scene): Promise<void> {
  await sites.until(() => mirrorAt(bern, name)!.role !== "primary");
  if (mirrorAt(bern, name)!.isSplitBrain) await bern.call(demote, { name });
  await sites.until(() => mirrorAt(bern, name)!.role === "secondary");
  await oslo.call(failover, { name });
  await sites.until(() => mirrorAt(oslo, name)!.role === "primary");
  await bern.call(failover, { name });
  await sites.until(() => mirrorAt(bern, name)!.role === "primary");
}
const [failover, demote] = [
  "POST /v1/mirrors/{name}/failover",
  "POST /v1/mirrors/{name}/demote",
] as const;

const takings: Record<string, Taking> = {
  rollback: {
    prepare: ({ bern, name }) => bern.call("POST /v1/snapshots", { name: "s", volumes: [name] }),
    take: (api, { name }, force) =>
      api("POST /v1/volumes/{name}/rollback", { name, snapshot: "s", force }),
  },
  shrink: {
    take: (api, { name }, force) =>
      api("POST /v1/volumes/{name}/resize", { name, sizeBytes: MiB, shrink: true, force }),
  },
  delete: {
    take: (api, { name }, force) => api("POST /v1/volumes/{name}/delete", { name, force }),
    reopen: create,
  },
  // A restored volume takes the place of the original in this way.
  rename: {
    take: (api, { name }, force) =>
      api("POST /v1/volumes/{name}/rename", { name, to: `${name}-old`, force }),
    reopen: async (scene) => {
      await create({ ...scene, name: "restored" });
      await scene.bern.call("POST /v1/volumes/{name}/rename", { name: "restored", to: scene.name });
    },
  },
  deny: {
    prepare: addHost,
    take: (api, { name, host: to }, force) =>
      api("POST /v1/volumes/{name}/deny", { name, to, force }),
    reopen: (scene) => allowTo(scene, scene.host),
  },
  "remove-host": {
    prepare: addHost,
    take: (api, { host: name }, force) =>
      api("POST /v1/hosts/{name}/remove", { name, deny: true, force }),
    reopen: addHost,
  },
  "allow-another": {
    take: (api, { name }, force) =>
      api("POST /v1/volumes/{name}/allow", { name, to: nextHost, force }),
    reopen: (scene) => allowTo(scene, "everyone"),
  },
  failover: {
    prepare: addMirror,
    at: "oslo",
    take: (api, { name }, disconnect) => api(failover, { name, disconnect }),
    reopen: failBack,
  },
  "forced-failover": {
    prepare: addMirror,
    at: "oslo",
    take: (api, { name }, disconnect) => api(failover, { name, force: true, disconnect }),
    reopen: failBack,
  },
  demote: {
    prepare: addMirror,
    take: (api, { name }, disconnect) => api(demote, { name, disconnect }),
    reopen: failBack,
  },
};

const portal = 3;

/** What happens to the hosts, which are all logged in at `portal`. */
const fates: Record<string, (cluster: SimCluster, sessions: Session[]) => Promise<void> | void> = {
  "is connected": () => {},
  "has lost its brick": (cluster) => cluster.takeDown(portal),
  "is silent": (cluster, sessions) => {
    const pingMs = cluster.node(portal).platform.clock.nowMs() + pingAfterIdleMs + 1;
    for (const session of sessions) {
      for (const nowMs of [pingMs, pingMs + pingAnswerMs + 1]) checkIdle(session.connection, nowMs);
      session.lose();
    }
  },
  "was asked to log out": (_cluster, sessions) => {
    const { portalGroup } = sessions[0]!.connection;
    beginDrain(portalGroup);
    for (const session of sessions) session.logOut();
    endDrain(portalGroup);
  },
};

for (const [fate, befall] of Object.entries(fates)) {
  test(`a host that ${fate} stops each command that takes its volume, or is fenced by it`, async () => {
    const sites = await TwoSites.begin({ shardCount: 1, oslo: { bricks: 2 } });
    const { bern, oslo } = sites;
    const { cluster } = bern;
    await sites.pair();
    await bern.call("POST /v1/hosts", { name: nextHost });
    const cases = [];
    for (const [name, taking] of Object.entries(takings)) {
      const scene = { sites, bern, oslo, name, host: `${oldHost}-${name}` };
      await create(scene);
      await taking.prepare?.(scene);
      const session = await openSession(cluster, portal, scene.host, null, name);
      cases.push({ ...scene, taking, session });
    }
    const sessions = cases.map(({ session }) => session);
    for (const session of sessions) assert.equal(await session.run(testUnitReady), "good");
    await befall(cluster, sessions);
    await sites.run(15_000);

    for (const scene of cases) {
      const { name, host, taking, session } = scene;
      const site = scene[taking.at ?? "bern"];
      const reply = await site.ask((api) => taking.take(api, scene, false));
      const why = reply.ok ? `${name} succeeds` : reply.fault.message;
      assert.ok(why.includes(`it is used by ${host}`), why);
      const isAway = new RegExp(`away since 20.*forget-host ${name} ${host}`).test(why);
      assert.equal(isAway, fate !== "is connected", why);
      assert.equal(why.includes("(1 session)"), !isAway, why);

      await site.order((api) => taking.take(api, scene, true));
      await taking.reopen?.(scene);
      if (!isAway && !session.isEnded) session.post(...textWrite(0, "old"));
      const { items } = await bern.call("GET /v1/events");
      assert.ok(
        items.some(({ text }) => text.endsWith(`forget-host ${name} ${host}\``)),
        name,
      );
      const logIn = () => connect(cluster, 1, host, name).logIn(null);
      assert.equal(await logIn(), loginStatus.removed, name);
      await sites.run(100);
      assert.deepEqual(await bern.read(name, 0, 512), Buffer.alloc(512), name);

      const forget = () => bern.call("POST /v1/volumes/{name}/forget-host", { name, host });
      assert.deepEqual(await forget(), { name, host, sessions: 1 });
      assert.deepEqual(await forget(), { name, host, sessions: 0 });
      assert.equal(await logIn(), 0, name);
    }
  });
}

const holdersIn = ({ state }: SimCluster) => holdersOf(state, state.volumes[volumeName]!.uuid);

test("a first session waits for its record, and one that changes its portal does not", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const [first, second] = [cluster.raftLeader, cluster.otherThan(cluster.raftLeader)];
  const { uuid } = cluster.state.volumes[volumeName]!;
  const port = `${oldHost},i,0x00023d000001`;
  const hold = holdVolume(cluster.node(first), uuid, port);
  assert.equal(hold.isRecorded(), false);
  await cluster.run(100);
  assert.ok(holdVolume(cluster.node(second), uuid, port).isRecorded());

  cluster.lose(second, proposeMessage.type);
  const session = connect(cluster, second, nextHost);
  assert.equal(await session.logIn(null), 0);
  session.post(testUnitReady);
  session.post(...textWrite(0, "early"));
  await cluster.run(1000);
  assert.deepEqual(session.takeAnswers(), []);
  cluster.lose(null);
  await cluster.poll(async () => (await cluster.disk.readText(first, 0)) === "early");
});

test("a logout or a close ends a hold, unless the host closes after a silence", async () => {
  const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1 });
  await cluster.snapshot("s");
  const request = { name: volumeName, snapshot: "s" };
  for (const end of ["logOut", "lose"] as const) {
    (await openSession(cluster, 1, oldHost, null))[end]();
    await cluster.api("POST /v1/volumes/{name}/rollback", request);
  }
  const session = await openSession(cluster, 1, oldHost, null);
  await cluster.run(silenceMsMax + 1000);
  session.lose();
  assert.match(await cluster.refusal("POST /v1/volumes/{name}/rollback", request), /away since/);
});

test("a kernel's initiator that closes its connection still holds the volume", async () => {
  const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1 });
  const { uuid } = cluster.state.volumes[volumeName]!;
  const hold = holdVolume(cluster.node(1), uuid, `${oldHost},i,0x00023d000001`);
  await cluster.until(() => hold.isRecorded());
  hold.end("closed");
  const refusal = await cluster.refusal("POST /v1/volumes/{name}/delete", { name: volumeName });
  assert.match(refusal, /away since/);

  await cluster.api("POST /v1/volumes/{name}/delete", { name: volumeName, force: true });
  await cluster.api("POST /v1/deleted-volumes/{volume}/destroy", { volume: volumeName });
  const fenced = { name: volumeName, host: oldHost };
  const forget = "POST /v1/volumes/{name}/forget-host";
  assert.deepEqual(await cluster.api(forget, fenced), { ...fenced, sessions: 1 });
  assert.match(await cluster.refusal(forget, fenced), /there is no volume/);
});

test("a write that has waited for its record does not land once its host is silent", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const [first, second] = [cluster.raftLeader, cluster.otherThan(cluster.raftLeader)];
  cluster.lose(second, proposeMessage.type);
  const session = connect(cluster, second, oldHost);
  assert.equal(await session.logIn(null), 0);
  session.post(testUnitReady);
  session.post(...textWrite(0, "old"));
  await cluster.run(silenceMsMax + 1000);
  await cluster.disk.writeText(first, 0, "new");
  cluster.lose(null);
  await cluster.until(() => holdersIn(cluster).length === 1);
  await cluster.run(1000);
  assert.equal(await cluster.disk.readText(first, 0), "new");
});

test("a host that logs in and out all the time causes few commits", async () => {
  const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1 });
  const { uuid } = cluster.state.volumes[volumeName]!;
  const [before, forMs] = [cluster.state.version, 10_000];
  for (let round = 0; round < forMs / 5; round += 1) {
    const hold = holdVolume(cluster.node(1), uuid, `${oldHost},i,0x${round}`);
    await cluster.run(5);
    hold.end("loggedOut");
  }
  await cluster.until(() => holdersIn(cluster).length === 0);
  const commits = cluster.state.version - before;
  assert.ok(commits < 2 * (reportBurst + forMs / reportEveryMs) + 40, `${commits}`);
});

test("the sessions of a cluster become holders when its upgrade is finished", async () => {
  let levels = { ...ownLevels, newest: 1 };
  const cluster = await SimCluster.start({ shardCount: 1, levelsOf: () => levels });
  levels = ownLevels;
  for (const brick of cluster.bricks) await cluster.reboot(brick);
  await cluster.settled();
  const session = await openSession(cluster, 2, oldHost, null);
  assert.equal(await session.run(...textWrite(0, "one")), "good");
  assert.deepEqual([cluster.state.level, cluster.state.holders], [1, undefined]);
  await cluster.api("POST /v1/upgrade/finish");
  await cluster.until(() => holdersIn(cluster).length === 1);
  assert.equal(await session.run(...textWrite(0, "two")), "good");
});

test("a repeated allow keeps the terms that it does not name", async () => {
  const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1 });
  await cluster.api("POST /v1/hosts", { name: oldHost });
  const termsAfter = async (terms: Parameters<typeof allow>[2]) => {
    const { lun, readOnly, exclusive, note } = (await allow(cluster, oldHost, terms)).allowed[0]!;
    return [lun, readOnly, exclusive, note].map((term) => term ?? "-").join(" ");
  };
  await termsAfter({ readOnly: true, exclusive: true, note: "db" });
  assert.equal(await termsAfter({ lun: 3 }), "3 true true db");
  assert.equal(await termsAfter({ readOnly: false }), "3 - true db");
  assert.equal(await termsAfter({ lun: null, exclusive: false }), "- - - db");
});
