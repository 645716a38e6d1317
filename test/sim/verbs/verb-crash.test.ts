import assert from "node:assert/strict";
import { test } from "node:test";
import { sized } from "../../tiers/run-size.ts";
import { seedDefault } from "../engine/sim-bricks.ts";
import { type Crash, countSteps, crashAt, crashesOf, type Role } from "./verb-crash.ts";
import { verbNames } from "./verbs.ts";

/**
 * A sample of `npm run dev -- crash-verbs`: a few power cuts per command, more for risky commands.
 */

const seed = seedDefault;
/** The gate tries only every so many of the commands and of the chosen power cuts. */
const every = sized({ gate: { command: 16, cut: 6 }, release: { command: 1, cut: 1 } });
const sample = <T>(all: readonly T[], stride: number) =>
  all.filter((_, at) => at % stride === Math.floor(all.length / 2) % stride);
/** Commands that are a single change of the cluster state. */
const changes = [
  "host add",
  "volume allow",
  "volume attach-token",
  "volume deny",
  "volume allow --no-auth",
  "host remove",
  "discovery chap set",
  "cluster set",
  "rebalance",
  "user set",
  "user remove",
  "credential revoke",
  "snapshot delete",
  "snapshot lock",
  "snapshot schedule",
  "volume journal",
  "repository forget",
  "volume pin --off",
  "volume limit",
  "volume label",
  "volume rename",
  "project create",
  "project set",
  "project delete",
  "volume move",
  "host move",
];
/** Commands with a test of their own below. */
const delicate = [
  "join-token",
  "volume delete",
  "volume delete --now, of an encrypted one",
  "volume undelete",
  "volume destroy",
  "volume create --encrypt",
  "brick drain, and remove",
  "brick remove",
  "brick --join",
  "brick --join --spare",
  "secret rotate",
  "backup create, with a volume that is skipped",
  "backup accept-loss",
  "repository create, at a new address",
];
/** All other commands. */
const others = verbNames.filter((name) => !changes.includes(name) && !delicate.includes(name));

async function cut(name: string, choose: (crashes: Crash[]) => Crash[]): Promise<void> {
  const crashes = choose(crashesOf(await countSteps(name, seed), 1));
  assert.ok(crashes.length > 0, name);
  for (const crash of sample(crashes, every.cut)) {
    const found = await crashAt(name, seed, crash);
    assert.equal(found, null, `${name}, ${crash.role} at step ${crash.step}`);
  }
}

/** Picks `count` power cuts, spread evenly over all bricks and steps. */
const some = (count: number) => (crashes: Crash[]) => {
  const stride = Math.ceil(crashes.length / count);
  return crashes.filter((_, at) => at % stride === Math.floor(stride / 2));
};

const of = (role: Role, stride: number, stepMax: number) => (crashes: Crash[]) =>
  crashes.filter(
    (crash) => crash.role === role && crash.step <= stepMax && crash.step % stride === 0,
  );

test("a change confirmed to the operator survives any power cut", async () => {
  await cut("join-token", of("all", 2, 100));
});

test("a command with a single state change takes effect completely or not at all", async () => {
  for (const name of sample(changes, every.command)) await cut(name, some(1));
});

test("an interrupted volume delete leaves the volume in place or restorable", async () => {
  await cut("volume delete", of("asked", 4, 100));
  await cut("volume undelete", of("asked", 8, 100));
});

test("an interrupted volume destroy leaves the whole volume or nothing", async () => {
  await cut("volume delete --now, of an encrypted one", some(2));
  await cut("volume destroy", some(2));
});

test("after a power cut, a new encryption key is either used by its volume or destroyed", async () => {
  await cut("volume create --encrypt", of("asked", 8, 100));
});

test("a brick is removed only once its data is elsewhere, despite power cuts", async () => {
  await cut("brick drain, and remove", some(3));
  await cut("brick remove", some(2));
});

test("a joining brick gets only one brick number, even if the reply is lost", async () => {
  await cut("brick --join", of("asked", 3, 24));
  await cut("brick --join --spare", some(2));
});

test("a rotation of the secret finishes after a power cut", async () => {
  await cut("secret rotate", some(12));
});

test("a backup skips one volume and completes the other, despite a power cut", async () => {
  await cut("backup create, with a volume that is skipped", some(6));
});

test("a restore whose loss was accepted ends and reports it, despite a power cut", async () => {
  await cut("backup accept-loss", some(6));
});

test("after a power cut, a moved repository works at its old or its new address", async () => {
  await cut("repository create, at a new address", some(6));
});

test("all remaining commands complete or have no effect after a power cut", async () => {
  for (const name of sample(others, every.command)) await cut(name, some(2));
});
