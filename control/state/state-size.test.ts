import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command, CommandOf } from "./commands.ts";
import { automaticBytesMax, roomRefusal, stateBytesMax } from "./state-size.ts";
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

test("schedules and journals add nothing before people cannot", () => {
  const by = { brick: 1, boot: 1 };
  const begin = {
    type: "beginSnapshot",
    id: uuid(1),
    name: "monday",
    uuids: [uuid(2)],
    by,
  } as const;
  const refusalOf = (kind: "named" | "scheduled" | "moment", stateBytes: number) =>
    roomRefusal(stateBytes, { ...begin, kind })?.code;
  assert.equal(refusalOf("moment", automaticBytesMax), undefined);
  assert.equal(refusalOf("moment", automaticBytesMax + 1), "limit");
  assert.equal(refusalOf("scheduled", automaticBytesMax + 1), "limit");
  assert.equal(refusalOf("named", stateBytesMax), undefined);
  assert.equal(refusalOf("named", stateBytesMax + 1), "limit");
});

test("a cluster state near its size limit refuses commands that add to it", () => {
  const full = stateBytesMax + 1;
  assert.equal(roomRefusal(stateBytesMax, create), null);
  assert.equal(roomRefusal(full, create)?.code, "limit");
  assert.match(roomRefusal(full, create)!.message, /has 128 MiB.*delete volumes/);
  assert.equal(roomRefusal(full, deletion(uuid(1))), null);
  assert.equal(roomRefusal(full, register("00000000000000ab"))?.code, "limit");
  assert.equal(roomRefusal(full, register("0000000000000000")), null);
});
