import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { hasExisted } from "../../../control/api/client/api-call.ts";
import { creatingRoutes } from "../../../control/api/creating-routes.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { commandsUnder, fullName } from "../../../tools/endisk/command-line/help.ts";
import { endiskCommands } from "../../../tools/endisk/command-tree.ts";
import { exampleSites, examplesOf } from "../verbs/every-verb.ts";
import { beginOperating } from "../verbs/operator.ts";

/** For each route, the fields that make its example ask for something else. */
const differences: Record<(typeof creatingRoutes)[number], readonly object[]> = {
  "POST /v1/volumes": [{ sizeBytes: MiB }, { encrypt: false }, { keep: { daily: 1 } }],
  "POST /v1/volumes/{name}/clone": [{ readOnly: true }, { snapshot: undefined }],
  "POST /v1/snapshots": [{ labels: { a: "b" } }],
  "POST /v1/hosts": [{ chap: undefined }, { chap: { user: "host", secret: "another-secret" } }],
  "POST /v1/projects": [{ volumesMax: 11 }],
  "POST /v1/repositories": [{ address: "/other" }, { bytesPerSecondMax: 0 }, { encrypt: false }],
  "POST /v1/mirrors": [{ everySeconds: 900 }],
  "POST /v1/sites": [{ token: "another" }],
  "POST /v1/receivers": [{ url: "https://example.org/other" }, { afterSeconds: 61 }],
  "POST /v1/api-tokens": [{ role: "admin" }, { days: 1 }],
};

test("with existOk, every create succeeds again if it is equal, and changes nothing", async () => {
  const { cluster, world, operator } = await beginOperating(1, "another brick", exampleSites, {
    shardCount: 2,
  });
  const examples = await world.complete(examplesOf(operator, creatingRoutes));
  const changeCount = () =>
    cluster
      .node(1)
      .control.events()
      .records.filter(({ by }) => by).length;
  for (const route of creatingRoutes) {
    const example = examples.find((it) => it.route === route)!.fields;
    const fields = { ...example, id: undefined, uuid: undefined, existOk: true };
    const ask = (more = {}) => world.complete(operator.ask(route, { ...fields, ...more }));
    const first = await ask();
    assert.ok(first.ok && !hasExisted(first.value), `${route}: ${JSON.stringify(first)}`);
    await world.runFor(500);
    const before = changeCount();
    const again = await ask();
    assert.ok(again.ok && hasExisted(again.value), `${route}: ${JSON.stringify(again)}`);
    const { secret, token, recoveryFile } = routes[route].reply.parse(again.value) as never;
    assert.ok(!secret && !token && !recoveryFile, route);
    for (const difference of differences[route]) {
      const other = await ask(difference);
      assert.equal(other.ok || other.fault.code, "exists", `${route} ${Object.keys(difference)}`);
    }
    assert.equal(changeCount(), before, route);
  }
  const wanted = { name: "raced", sizeBytes: MiB, existOk: true };
  const race = Promise.all([1, 2].map(() => operator.ask("POST /v1/volumes", wanted)));
  const replies = await world.complete(race);
  assert.deepEqual(replies.map((it) => it.ok && hasExisted(it.value)).sort(), [false, true]);
  assert.ok(replies.every(({ ok }) => ok));
});

/** A backup has no name, and Proxmox's storages are not the cluster's. */
const exempt = ["backup create", "proxmox add"];

test("every command that creates or adds something has --exist-ok, and its route takes it", async () => {
  const calling = creatingRoutes.flatMap((route) => routes[route].commands ?? []);
  for (const command of commandsUnder(endiskCommands())) {
    const name = fullName(command).replace("endisk ", "");
    const isCreating = /^(?:create|add|clone)$/.test(command.name()) && !exempt.includes(name);
    assert.equal(
      command.options.some(({ long }) => long === "--exist-ok"),
      isCreating,
      name,
    );
    assert.ok(!isCreating || calling.includes(name), name);
  }
});
