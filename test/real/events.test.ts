import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { after, before, test } from "node:test";
import type { Event, Problem } from "../../control/api/resources/cluster-resources.ts";
import { endiskPath, runEndisk } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

/** The events that an operator sees when a brick dies and returns. */

const cluster = new RealCluster({ bricks: 3, restart: false, capacity: "512MiB" });

before(() => cluster.start());
after(() => cluster.dispose());

async function problem(code: string): Promise<Problem | undefined> {
  return (await cluster.status()).health.problems.find((problem) => problem.code === code);
}

async function events(since = 0): Promise<Event[]> {
  return JSON.parse(await cluster.endisk("events", "--since", String(since), "--json")).items;
}

/** Starts `endisk events --follow --json`, which runs until it is killed. */
function follow(since: number): { process: ChildProcess; kinds: () => string[] } {
  const args = ["events", "--follow", "--json", "--since", String(since), "--data", cluster.data];
  const process = spawn(endiskPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  let output = "";
  process.stdout.on("data", (bytes: Buffer) => {
    output += bytes.toString("utf8");
  });
  const whole = () => output.split("\n").slice(0, -1);
  return { process, kinds: () => whole().map((line) => JSON.parse(line).kind) };
}

function check() {
  return runEndisk(["status", "--check", "--data", cluster.data]);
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

  const followed = follow(last);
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
  assert.match(output, /warning: brick 3 is down, since \d{4}-.*Z \(for \d+ s\)/);
  assert.match(output, /you: start it again/);
  // The time left is counted in cluster time, which advances in steps.
  await cluster.waitFor("status counts down", async () =>
    /END: .*if it stays down for another 23 h/.test((await check()).output),
  );

  cluster.restartBrick(3);
  await cluster.waitFor("the follower prints the return", () =>
    followed.kinds().includes("brick_returned"),
  );
  assert.ok(followed.kinds().includes("brick_down"));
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
