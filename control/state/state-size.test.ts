import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command, CommandOf } from "./commands.ts";
import { automaticBytesMax, spaceRefusal, stateBytesMax } from "./state-size.ts";
import { deletion, uuid } from "./testing/test-cluster.ts";

const register = (actionKey: string): CommandOf<"changeUnit"> => {
  const nexus = { initiatorPort: "iqn.2026-11.example:host,i,0x00023d000001", targetPort: 1 };
  const change = {
    type: "reserveOut",
    nexus,
    action: "registerAndIgnore",
    reservation: null,
    key: "0000000000000000",
    actionKey,
    aptpl: false,
    allTargetPorts: false,
    initiatorPorts: [],
    move: null,
  } as const;
  return { type: "changeUnit", uuid: uuid(1), change };
};
const create: Command = {
  type: "createVolume",
  name: "disk",
  uuid: uuid(1),
  sizeBytes: 2 ** 20,
  copies: 2,
  degradedWrites: true,
};

test("as the state grows, automatic snapshots are refused before manual ones", () => {
  const by = { brick: 1, boot: 1 };
  const begin = {
    type: "beginSnapshot",
    id: uuid(1),
    name: "monday",
    uuids: [uuid(2)],
    by,
  } as const;
  const refusalOf = (kind: "named" | "scheduled" | "recoveryPoint", stateBytes: number) =>
    spaceRefusal(stateBytes, { ...begin, kind })?.code;
  assert.equal(refusalOf("recoveryPoint", automaticBytesMax), undefined);
  assert.equal(refusalOf("recoveryPoint", automaticBytesMax + 1), "limit");
  assert.equal(refusalOf("scheduled", automaticBytesMax + 1), "limit");
  assert.equal(refusalOf("named", stateBytesMax), undefined);
  assert.equal(refusalOf("named", stateBytesMax + 1), "limit");
});

test("a cluster state near its size limit refuses commands that add to it", () => {
  const full = stateBytesMax + 1;
  assert.equal(spaceRefusal(stateBytesMax, create), null);
  assert.equal(spaceRefusal(full, create)?.code, "limit");
  assert.match(spaceRefusal(full, create)!.message, /has 128 MiB.*delete volumes/);
  assert.equal(spaceRefusal(full, deletion(uuid(1))), null);
  assert.equal(spaceRefusal(full, register("00000000000000ab"))?.code, "limit");
  assert.equal(spaceRefusal(full, register("0000000000000000")), null);
});

test("a cluster state near its size limit takes no further labels, but gives them up", () => {
  const label = { type: "labelVolume" as const, name: "disk", remove: ["old"] };
  assert.equal(spaceRefusal(stateBytesMax + 1, { ...label, set: { a: "1" } })?.code, "limit");
  assert.equal(spaceRefusal(stateBytesMax + 1, { ...label, set: {} }), null);
});
