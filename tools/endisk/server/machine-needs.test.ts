import assert from "node:assert/strict";
import { test } from "node:test";
import { cpuFlagsIn, type Machine, missingOf } from "./machine-needs.ts";
import { requireMachine } from "./machine-needs-io.ts";

const machine: Machine = {
  platform: "linux",
  arch: "x64",
  store: "package",
  cpuFlags: cpuFlagsIn("processor : 0\nflags\t\t: abm avx avx2 bmi1 bmi2 f16c fma movbe\nbugs :\n"),
};

test("bricks run on this machine, and on any with x86-64-v3", () => {
  requireMachine();
  assert.equal(missingOf(machine), null);
});

test("a machine without a RocksDB binary gets a message with what to do", () => {
  const arm: Machine = { ...machine, arch: "arm64", store: "none", cpuFlags: null };
  assert.match(missingOf(arm)!, /RocksDB, does not come compiled for linux arm64; .*build-store$/);
  assert.equal(missingOf({ ...arm, store: "own" }), null);
});

test("a processor that is too old for the RocksDB binary is told what it lacks", () => {
  const old: Machine = { ...machine, cpuFlags: cpuFlagsIn("flags : sse4_2 avx aes\n") };
  assert.match(missingOf(old)!, /with abm, avx2, .* which this one lacks; .*type "host", or/);
  assert.equal(missingOf({ ...old, store: "own" }), null);
  assert.equal(cpuFlagsIn("Features : fp asimd\n"), null);
});
