import assert from "node:assert/strict";
import { test } from "node:test";
import type { z } from "zod";
import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { holdersOf } from "../../../brick/cluster/holders.ts";
import { isClosedToHosts } from "../../../brick/cluster/records/mirrors.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { MiB } from "../../../brick/sizes.ts";
import { type RouteName, warningsIn } from "../../../control/api/client/api-call.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { accessRule } from "../../../control/state/hosts/access.ts";
import { fencedHosts } from "../../../control/state/hosts/fenced-hosts.ts";
import { isOrphaned } from "../../../control/state/hosts/orphans.ts";
import { safeguardsOf } from "../../../control/state/volumes/safeguards.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { holdVolume } from "../testing/hold-volume.ts";
import { exampleSites, examplesOf, independentRoutes, routeNames } from "../verbs/every-verb.ts";
import { beginOperating } from "../verbs/operator.ts";

/** Rules for every route. Each is judged by what the route does, so a new one declares nothing. */

const visitor = "iqn.2026-11.example:visitor";
const begin = (sites = 0) => beginOperating(1, "another brick", sites, { shardCount: 2 });
const changes = independentRoutes.filter((route) => route.startsWith("POST"));

/** The hosts that could be logged in to the volume. */
function hostsOf(state: ClusterState, uuid: string): string[] {
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined || isClosedToHosts(state, uuid)) return [];
  return [visitor, ...Object.keys(volume.access)].filter(
    (initiator) => accessRule(state, volume, { initiator, loopback: true }) !== "refused",
  );
}

/** Each disk as each of its hosts knows it. */
function disksIn(state: ClusterState): string[] {
  return Object.values(state.volumes).flatMap(({ uuid, name, branch, sizeBytes }) =>
    hostsOf(state, uuid).map((host) => `${host}: ${name}, branch ${branch}, ${sizeBytes} bytes`),
  );
}

test("no route takes a disk from a host at any site unasked, or ends a protection silently", async () => {
  const { cluster, world, operator } = await begin(exampleSites);
  const sites = [cluster, ...operator.otherSites];
  const examples = await world.complete(examplesOf(operator, changes));
  const planned = { name: await world.complete(operator.secondaryMirror()) };
  examples.push({ route: "POST /v1/mirrors/{name}/failover", fields: planned });
  let sessionCount = 0;
  const logIn = async (site: SimCluster) => {
    for (const { volume, hosts } of fencedHosts(site.state)) {
      for (const host of hosts) {
        await site.api("POST /v1/volumes/{name}/forget-host", { name: volume.uuid, host });
      }
    }
    const holds = Object.values(site.state.volumes).flatMap(({ uuid }) =>
      hostsOf(site.state, uuid)
        .filter((host) => !holdersOf(site.state, uuid).some(({ port }) => port.startsWith(host)))
        .map((host) => holdVolume(site.node(1), uuid, `${host},i,0x${(sessionCount += 1)}`)),
    );
    await site.until(() => holds.every((hold) => hold.isRecorded()));
  };
  const disks = () => sites.flatMap(({ state }) => disksIn(state));
  const wrong: string[] = [];
  const counts = { refusals: 0, warnings: 0 };
  for (const { route, fields } of examples) {
    for (const site of sites) await logIn(site);
    const [before, had] = [cluster.state, disks()];
    let reply = await world.complete(operator.ask(route, fields));
    // The other site learns of a change after the answer.
    if (route.includes("mirrors")) await world.runFor(3000);
    const has = disks();
    wrong.push(...had.filter((disk) => !has.includes(disk)).map((disk) => `${route} took ${disk}`));
    const option = /used by iqn.* --([a-z-]+)$/.exec(reply.ok ? "" : reply.fault.message)?.[1];
    if (option !== undefined) {
      counts.refusals += 1;
      const field = option.replace(/-(.)/g, (_dash, letter: string) => letter.toUpperCase());
      const { description } = (routes[route].input as z.ZodObject).shape[field];
      assert.doesNotMatch(description, /los[est].* (?:writes|data)|data.* lost/, route);
      reply = await world.complete(operator.ask(route, { ...fields, [field]: true }));
      assert.ok(reply.ok, `${route} --${option}: ${JSON.stringify(reply)}`);
      if (route.includes("mirrors")) await world.runFor(3000);
    }
    const after = cluster.state;
    const losses = Object.values(before.volumes).flatMap((old) => {
      const volume = volumeByUuid(after, old.uuid);
      const left = volume && safeguardsOf(after, volume);
      const lost = safeguardsOf(before, old).filter((one) => left?.includes(one) === false);
      return lost.map((one) => `volume ${old.name} no longer has ${one}`);
    });
    const warnings = warningsIn(reply).filter((text) => !text.includes("forget-host"));
    assert.deepEqual(warnings, losses, route);
    counts.warnings += losses.length;
  }
  assert.deepEqual(wrong, []);
  assert.ok(counts.refusals >= 9 && counts.warnings >= 3, JSON.stringify(counts));
});

async function logInAt(cluster: SimCluster, name: string, ports: readonly string[]) {
  await cluster.until(() => cluster.node(1).control.state().version >= cluster.state.version);
  const { uuid } = cluster.state.volumes[name]!;
  const holds = ports.map((port) => holdVolume(cluster.node(1), uuid, port));
  await cluster.until(() => holds.every((hold) => hold.isRecorded()));
  return holds;
}

test("a change of access is refused only for the hosts that it would cut off", async () => {
  const { cluster, world, operator, order, refusal } = await begin();
  const [allow, deny] = ["POST /v1/volumes/{name}/allow", "POST /v1/volumes/{name}/deny"] as const;
  const grant = await world.complete(operator.access());
  const other = { ...grant, to: await world.complete(operator.host()) };
  const everyone = { ...grant, to: "everyone" };
  const [hold] = await logInAt(cluster, grant.name, [`${grant.to},i,0x01`]);
  await order(allow, { ...grant, lun: 1 });
  for (const terms of [{ lun: 1, readOnly: true }, { lun: 2 }, { lun: null }]) {
    assert.match(await refusal(allow, { ...grant, ...terms }), /^conflict: .* is used by/);
  }
  await order(allow, other);
  await order(deny, other);
  await order(allow, everyone);
  hold!.end("loggedOut");
  await logInAt(cluster, grant.name, [`${visitor},i,0x01`]);
  assert.match(await refusal(deny, everyone), /used by \S+visitor \(1 session/);
});

test("thousands of sessions of one host do not hide that of another", async () => {
  for (const level of [1, 2]) {
    const levelsOf = () => ({ ...ownLevels, newest: level });
    const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1, levelsOf });
    const [name, port] = [volumeName, `${visitor},i,0x01`];
    const crowd = Array.from({ length: 2500 }, (_, at) => `iqn.1990-01.example:crowd,i,0x${at}`);
    cluster.node(1).usersOf = () => [...crowd, port];
    await logInAt(cluster, name, [...crowd, port]);
    const refusal = await cluster.refusal("POST /v1/volumes/{name}/delete", { name });
    assert.match(refusal, /is used by .*visitor/);
    await cluster.api("POST /v1/volumes/{name}/delete", { name, force: true });
    assert.ok(isOrphaned(cluster.state, port, name));
    assert.equal(isOrphaned(cluster.state, crowd.at(-1)!, name), level === 2);
  }
});

/** Two of these never share a name: it is a number, a random id, or refused when it is taken. */
const uniquelyNamed =
  /^(?:bricks|jobs|mounts|credentials|hosts|projects|users|api-tokens|repositories|sites|mirrors|receivers)$/;

test("every route refuses a name that fits two things, with both ids", async () => {
  const { cluster, world, operator, order, refusal } = await begin();
  const create = async (name: string) =>
    (await order("POST /v1/volumes", { name, sizeBytes: MiB })).uuid;
  const remove = async (name: string, more = {}) =>
    (await order("POST /v1/volumes/{name}/delete", { name, ...more })).uuid;
  const take = async (name: string, ...volumes: string[]) =>
    (await order("POST /v1/snapshots", { name, volumes })).id;
  const assertRefused = async (route: RouteName, fields: object, ids: string[]) => {
    const message = await refusal(route, fields);
    assert.ok(/^conflict/.test(message) && ids.every((id) => message.includes(id)), message);
  };
  const deleted = [await remove(await create("gone")), await remove(await create("gone"))];
  const kept = await take("daily", await create("a"));
  await remove("a", { now: true, keepSnapshots: true });
  const snapshots = [
    await take("daily", await create("a")),
    await take("daily", await create("b")),
  ];
  const repository = await world.complete(operator.repository());
  await order("POST /v1/backups", { volumes: ["a", "b"], repository });
  await world.runUntil(() => cluster.state.backedUp.length === 2);
  const { items: backups } = await order("GET /v1/backups", { repository });
  const twins: Record<string, [fields: object, ids: string[]][]> = {
    "deleted-volumes": [[{ volume: "gone" }, deleted]],
    snapshots: [
      [{ name: "daily", volume: undefined }, snapshots],
      [{ name: "daily", volume: "a" }, [kept, snapshots[0]!]],
    ],
    backups: [[{ repository, backup: backups[0]!.digest }, backups.map(({ id }) => id)]],
  };
  const kindOf = (route: string) => /\/v1\/([^/]+)\/\{/.exec(route)?.[1] ?? "";
  const naming = routeNames.filter((route) => kindOf(route) && !uniquelyNamed.test(kindOf(route)));
  for (const { route, fields } of await world.complete(examplesOf(operator, naming))) {
    if (kindOf(route) !== "volumes") {
      const cases = twins[kindOf(route)] ?? assert.fail(`${route}: can two have the same name?`);
      for (const [twin, ids] of cases) await assertRefused(route, { ...fields, ...twin }, ids);
      continue;
    }
    if ("snapshot" in fields) {
      await assertRefused(route, { ...fields, name: "a", snapshot: "daily" }, [
        kept,
        snapshots[0]!,
      ]);
    }
    // These routes take only live volumes. Beside a deleted namesake, they must destroy neither.
    const { name, uuid } = cluster.state.volumes[(fields as { name: string }).name]!;
    await remove(uuid);
    const ids = [uuid, await remove(await create(name))];
    await order("POST /v1/deleted-volumes/{volume}/restore", { volume: uuid });
    if (!(await world.complete(operator.ask(route, fields))).ok)
      await assertRefused(route, fields, ids);
    const { state } = cluster;
    for (const id of ids) assert.ok(volumeByUuid(state, id) ?? state.deleted[id], route);
  }

  const destroy = "POST /v1/deleted-volumes/{volume}/destroy";
  const [old, live] = [await remove(await create("x")), await create("x")];
  assert.equal((await order(destroy, { volume: "x" })).uuid, old);
  for (const volume of ["x", live]) assert.match(await refusal(destroy, { volume }), /not deleted/);
  assert.match(
    await refusal("POST /v1/volumes", { name: old, sizeBytes: MiB }),
    /taken for a uuid/,
  );
  assert.match(await refusal("POST /v1/snapshots", { name: kept, volumes: ["b"] }), /for an id/);
  const group = await take("both", "a", "b");
  await assertRefused("POST /v1/snapshots/{name}/delete", { name: "both", volume: "a" }, [group]);
});
