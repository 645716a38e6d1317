import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Event, Problem } from "../../control/api/resources/cluster-resources.ts";
import { ownMachine } from "../../tools/endisk/runtime/machine-io.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo, startTool } from "../harness/run-tool-io.ts";

/** What an operator sees while a brick is dead, frozen or starting, and when it returns. */

const cluster = new RealCluster({
  bricks: 3,
  restart: false,
  capacity: "512MiB",
  volumes: ["disk0:64MiB"],
});

before(() => cluster.start());
after(() => cluster.dispose());

async function problem(code: string): Promise<Problem | undefined> {
  return (await cluster.status()).health.problems.find((problem) => problem.code === code);
}

async function events(since = 0): Promise<Event[]> {
  return JSON.parse(await cluster.endisk("events", "--since", String(since), "--json")).items;
}

function check() {
  return cluster.tryEndisk("status", "--check");
}

async function waitUntilHealthy(): Promise<void> {
  await cluster.waitFor("status OK", async () => (await check()).code === 0);
}

test("status and events report a killed brick, and its return", async (t) => {
  await waitUntilHealthy();
  assert.match((await check()).output, /^health {2}OK$/m);
  const started = await events();
  assert.equal(started[0]?.kind, "cluster_begun");
  assert.ok(started.every(({ internal }) => !internal));
  const all: Event[] = JSON.parse(await cluster.endisk("events", "--all", "--json")).items;
  assert.equal(all[0]?.kind, "leader_elected");
  assert.ok(started.some(({ kind, subject }) => kind === "brick_joined" && subject === "brick 3"));
  assert.ok(started.some(({ kind }) => kind === "volume_created"));
  const last = started.at(-1)!.sequence;

  const follow = ["events", "--follow", "--json", "--since", String(last), "--data", cluster.data];
  const followed = startTool(endiskPath, follow);
  t.after(() => followed.process.kill());
  const killedMs = Date.now();
  cluster.kill(3);
  await cluster.waitFor("status reports brick 3", async () => {
    return (await problem("brick_down")) !== undefined;
  });
  const down = (await problem("brick_down"))!;
  assert.equal(down.subject, "brick 3");
  const sinceMs = Date.parse(down.since!);
  assert.ok(sinceMs >= killedMs && sinceMs <= Date.now(), `since ${down.since}`);
  const { code, output } = await check();
  assert.equal(code, 8, output);
  assert.match(output, /^health {2}1 problem$/m, "one dead brick is one problem");
  assert.match(output, /warning: brick 3 is down, since \d{4}-.*Z \(for \d+ (s|min)/);
  assert.match(output, /you: start it again/);
  // The time left is counted in cluster time, which advances in steps.
  await cluster.waitFor("status counts down", async () =>
    /END: .*if it stays down for another 2\d min/.test((await check()).output),
  );

  cluster.restartBrick(3);
  await followed.untilSaid(/^\{.*"kind":"brick_down".*\}\n\{.*"kind":"brick_returned"/s);
  followed.process.kill();
  await waitUntilHealthy();
  const kinds = (await events(last)).filter(({ subject }) => subject === "brick 3");
  assert.deepEqual(
    kinds.map(({ kind }) => kind),
    ["brick_down", "brick_returned"],
  );
  const text = await cluster.endisk("events", "--since", String(last));
  assert.match(text, /warning {3}brick 3 is down/);
  assert.match(text, /info {6}brick 3 is back, \d+ (s|min) after it went down/);
});

test("commands fail over from a frozen brick, and can delete a volume without it", async () => {
  cluster.signal(1, "SIGSTOP");
  try {
    await cluster.endisk("volume", "create", "unused", "--size", "1GiB");
    assert.match(await cluster.endisk("volume", "delete", "unused"), /unused is deleted/);
  } finally {
    cluster.kill(1);
  }
  await cluster.waitGone(1);
});

test("a command waits for a local brick that is still starting", async () => {
  cluster.restartBrick(1);
  await cluster.waitFor("brick 1 holds its folder", () => cluster.isRunning(1));
  // Simulate a slow start: freeze the brick as soon as its pid file names the new process.
  await cluster.waitFor("its id", () => isAlive(cluster.pidOrNull(1)));
  cluster.signal(1, "SIGSTOP");
  const token = startTool(endiskPath, [
    "join-token",
    "--api",
    cluster.api(1),
    "--data",
    cluster.data,
  ]);
  await token.untilSaid(/is still starting/).finally(() => cluster.signal(1, "SIGCONT"));
  const { code, output } = await token.ended;
  assert.equal(code, 0, output);
});

function isAlive(pid: number | null): boolean {
  try {
    return pid !== null && process.kill(pid, 0);
  } catch {
    return false;
  }
}

test("bricks detect their machine, and a brick on a second machine gets a copy of all data", async () => {
  await waitUntilHealthy();
  const { name } = ownMachine("");
  const first = await cluster.status();
  assert.deepEqual(
    [first.bricks.map(({ machine }) => machine), first.health.problems],
    [[name, name, name], []],
  );
  const writes = Array.from({ length: 24 }, (_, at) => `write -P ${at + 1} ${at}M 64K`);
  await qemuIo(cluster.url(1), ...writes);

  cluster.kill(3);
  await cluster.waitGone(3);
  await cluster.waitFor(
    "its absence",
    async () => (await problem("brick_down"))?.what === "brick 3 is down",
  );
  cluster.restartBrick(3, ["--machine", "other"]);
  await cluster.waitFor("one problem", async () => {
    const { problems } = (await cluster.status()).health;
    return problems.map(({ code }) => code).join() === "domain_decides";
  });
  assert.match(await cluster.endisk("status"), /machine \S+ has 2 of 3 voters/);
  assert.match(await cluster.endisk("events"), /brick 3 on other is back/);
  await cluster.waitFor(
    "a copy of every chunk",
    async () => (await cluster.metric(3, "endisk_chunks")) >= 24,
  );
});
