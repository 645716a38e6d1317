import assert from "node:assert/strict";
import { test } from "node:test";
import { RoomPlacement } from "./server-placement.ts";

test("500 rooms of equal size get equal loads, within 20 %", () => {
  const rooms = Array.from({ length: 500 }, (_, index) => ({
    number: Math.imul(index + 1, 0x9e3779b1) >>> 0,
    sizeBytes: 1000,
  }));
  const placement = new RoomPlacement(rooms, 16);
  const loads = new Map(rooms.map((room) => [room, 0]));
  const objects = 20_000;
  for (let object = 0; object < objects; object += 1) {
    const chosen = placement.roomsOf(`blocks/${object}`);
    assert.equal(new Set(chosen).size, 16);
    for (const room of chosen) loads.set(room, loads.get(room)! + 1);
  }
  const mean = (objects * 16) / rooms.length;
  const ratio = Math.max(...loads.values()) / mean;
  assert.ok(ratio <= 1.2, `max/mean is ${ratio}`);
});
