import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB, KiB, MiB } from "../../../brick/sizes.ts";
import { fioArguments } from "./fio.ts";
import { type Job, type JobSet, jobSets, jobsOf } from "./jobs.ts";

function argumentsOf(job: Job, urls: readonly string[] = ["iscsi://a:1/iqn:disk0/0"]): string[] {
  return fioArguments({ urls, job, spanBytes: 512 * MiB, seconds: 5 });
}

test("no two measured fio jobs of a set have the same name and queue depth", () => {
  for (const set of Object.keys(jobSets) as JobSet[]) {
    const measured = jobSets[set].filter(({ prepares }) => prepares === undefined);
    const names = measured.map(({ name, depth }) => `${name}/${depth}`);
    assert.equal(new Set(names).size, names.length, set);
    assert.ok(jobSets[set][0]!.prepares !== undefined, `${set} begins with an empty volume`);
  }
});

test("--only filters the measured jobs, but keeps those that fill the volume", () => {
  const names = jobsOf("aging", /random read, aged, 32/).map(({ name }) => name);
  assert.deepEqual(names, ["fill", "overwrite", "age", "4 KiB random read, aged"]);
});

test("each session has its own initiator, and a shared volume is prepared once", () => {
  const urls = ["iscsi://a:1/x/0", "iscsi://b:2/y/0", "iscsi://a:1/x/0"];
  const [fill, read] = jobsOf("cached", /fresh/);
  const ofKind = (all: string[], option: string) =>
    all.filter((argument) => argument.startsWith(option));
  const reading = argumentsOf(read!, urls);
  assert.equal(new Set(ofKind(reading, "--initiator=")).size, 3);
  assert.deepEqual(ofKind(reading, "--filename="), [
    "--filename=iscsi\\://a\\:1/x/0",
    "--filename=iscsi\\://b\\:2/y/0",
    "--filename=iscsi\\://a\\:1/x/0",
  ]);
  assert.ok(reading.includes("--time_based") && reading.includes("--runtime=5"));
  const filling = argumentsOf(fill!, urls);
  assert.equal(ofKind(filling, "--filename=").length, 2);
  assert.ok(filling.includes(`--io_size=${512 * MiB}`) && !filling.includes("--time_based"));
});

test("the 'map' job set writes one block per grain and reads at the same offsets", () => {
  const [made, read] = jobsOf("map", /read, map of 10 GiB, 1$/).slice(1);
  const making = argumentsOf(made!);
  assert.ok(making.includes(`--rw=write:${64 * KiB - 512}`));
  assert.ok(making.includes(`--io_size=${(10 * GiB) / ((64 * KiB) / 512)}`));
  const reading = argumentsOf(read!);
  assert.ok(reading.includes(`--blockalign=${64 * KiB}`) && reading.includes(`--size=${10 * GiB}`));
});

test("the 'database' job set follows each write with a flush", () => {
  const [, write] = jobsOf("database", /./);
  assert.ok(argumentsOf(write!).includes("--fsync=1"));
});

test("every job of the standard set uses new data, and its last one reads after small writes", () => {
  for (const job of jobSets.standard) assert.ok(argumentsOf(job).includes("--refill_buffers=1"));
  const patterns = jobSets.standard.slice(-3).map(({ pattern }) => pattern);
  assert.deepEqual(patterns, ["randwrite", "randrw", "read"]);
});

test("the cold and the warm write of the standard set send the same commands", () => {
  const [cold, warm] = jobsOf("standard", /warm/);
  const commandsOf = (job: Job) =>
    argumentsOf(job).filter((argument) => !/^--(io_size|time_based|runtime)/.test(argument));
  assert.deepEqual(commandsOf(warm!), commandsOf(cold!));
  assert.ok(cold!.isTimed && warm!.warmUpPasses! > 0);
});

test("Ceph is reached by librbd, not by iSCSI", () => {
  const [job] = jobSets.standard;
  const given = fioArguments({
    urls: ["disk0"],
    cephConfiguration: "ceph.conf",
    job: job!,
    spanBytes: MiB,
    seconds: 1,
  });
  assert.ok(given.includes("--ioengine=rbd") && given.includes("--rbdname=disk0"));
  assert.ok(!given.some((argument) => argument.startsWith("--filename")));
});
