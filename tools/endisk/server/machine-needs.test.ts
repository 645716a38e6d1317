import assert from "node:assert/strict";
import { test } from "node:test";
import { lackOf, type Machine } from "./machine-needs.ts";
import { requireMachine } from "./machine-needs-io.ts";

const machine: Machine = {
  platform: "linux",
  arch: "x64",
  origin: "npm",
  featuresLacking: [],
  loadFault: null,
};

test("this machine and any x86-64-v3 machine meet a brick's requirements", () => {
  requireMachine();
  assert.equal(lackOf(machine), null);
});

test("without a RocksDB binary, the error explains how to compile one", () => {
  const arm: Machine = { ...machine, arch: "arm64", origin: "none" };
  assert.match(lackOf(arm)!.text, /RocksDB, does not come compiled for linux arm64$/);
  assert.match(lackOf(arm)!.remedy, /build-store$/);
  assert.equal(lackOf({ ...arm, origin: "own" }), null);
});

test("on a processor too old for the RocksDB binary, the error lists missing flags", () => {
  const old: Machine = { ...machine, origin: "none", featuresLacking: ["avx2", "fma"] };
  assert.match(lackOf(old)!.text, /with avx2, fma, which this one lacks .*type "host"/);
  assert.equal(lackOf({ ...old, origin: "system" }), null);
});

test("if the system's RocksDB is needed but missing, the error names its package", () => {
  const lack = lackOf({ ...machine, origin: "system", loadFault: "no such file" })!;
  assert.match(lack.text, /does not load \(no such file\)$/);
  assert.equal(lack.remedy, "apt install librocksdb9.10");
});
