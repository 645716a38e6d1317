import assert from "node:assert/strict";
import { test } from "node:test";
import { type Hardware, physicalLimit } from "./hardware.ts";
import { hardwareJobs } from "./scenarios.ts";

const usual: Hardware = { machines: 3, disk: "ssd", linkMbit: 1000, copies: 2, slowdown: 10 };

function limit(name: string, clients: number[], changed: Partial<Hardware> = {}): number {
  const job = hardwareJobs.find((job) => job.name === name)!;
  return Math.round(physicalLimit({ ...usual, ...changed }, job, clients));
}

test("large writes are limited by the client's link, which carries 112 MiB a second", () => {
  assert.equal(limit("write-1m", [1]), 112);
  assert.equal(limit("write-1m", [4]), 112);
  assert.equal(limit("write-1m", [1], { copies: 3 }), 112);
  assert.equal(limit("write-1m", [1, 2, 3]), 337);
});

test("with three copies of a volume on each machine, each link receives two volumes", () => {
  assert.equal(limit("write-1m", [1, 2, 3], { copies: 3 }), 168);
});

test("with fast links or one copy, large writes are limited by the disks", () => {
  assert.equal(limit("write-1m", [1], { linkMbit: 100_000 }), 600);
  assert.equal(limit("write-1m", [1], { copies: 1 }), 1200);
});

test("reads are limited by the client's disk and link together, and by all disks", () => {
  assert.equal(limit("read-1m", [1]), 496 + 112 + 1);
  assert.equal(limit("read-1m", [4]), 112);
  assert.equal(limit("read-1m", [1, 2, 3]), 1489);
});

test("a lone write waits for the link, and for a flush or a seek", () => {
  assert.equal(limit("write-4k-d1", [1]), Math.round(1e6 / (35 + 2000)));
  assert.equal(limit("write-4k-d1", [1], { disk: "hdd" }), Math.round(1e6 / (35 + 7000)));
});
