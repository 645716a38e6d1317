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

test("this machine and any x86-64-v3 machine meet a brick's requirements", () => {
  requireMachine();
  assert.equal(missingOf(machine), null);
});

test("without a RocksDB binary, the error explains how to compile one", () => {
  const arm: Machine = { ...machine, arch: "arm64", store: "none", cpuFlags: null };
  assert.match(missingOf(arm)!, /RocksDB, does not come compiled for linux arm64; .*build-store$/);
  assert.equal(missingOf({ ...arm, store: "own" }), null);
});

test("on a processor too old for the RocksDB binary, the error lists missing flags", () => {
  const old: Machine = { ...machine, cpuFlags: cpuFlagsIn("flags : sse4_2 avx aes\n") };
  assert.match(missingOf(old)!, /with abm, avx2, .* which this one lacks; .*type "host", or/);
  assert.equal(missingOf({ ...old, store: "own" }), null);
  assert.equal(cpuFlagsIn("Features : fp asimd\n"), null);
});
