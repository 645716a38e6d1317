import assert from "node:assert/strict";
import { test } from "node:test";
import { ServerPlacement } from "./server-placement.ts";

test("500 backup servers of equal size get equal loads, within 20 %", () => {
  const servers = Array.from({ length: 500 }, (_, index) => ({
    number: Math.imul(index + 1, 0x9e3779b1) >>> 0,
    sizeBytes: 1000,
  }));
  const placement = new ServerPlacement(servers, 16);
  const loads = new Map(servers.map((server) => [server, 0]));
  const objects = 20_000;
  for (let object = 0; object < objects; object += 1) {
    const chosen = placement.serversOf(`blocks/${object}`);
    assert.equal(new Set(chosen).size, 16);
    for (const server of chosen) loads.set(server, loads.get(server)! + 1);
  }
  const mean = (objects * 16) / servers.length;
  const ratio = Math.max(...loads.values()) / mean;
  assert.ok(ratio <= 1.2, `max/mean is ${ratio}`);
});
