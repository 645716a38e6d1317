import assert from "node:assert/strict";
import { test } from "node:test";
import { checkIdle } from "../connection.ts";
import { TestInitiator, target, testPortalGroup, write10 } from "../testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "../testing/memory-volume.ts";
import { taskManagementRequest } from "../wire/pdu.ts";

test("a write whose data do not come is blamed on its host, and its abort is traced", async () => {
  const said: string[] = [];
  const portalGroup = testPortalGroup(memoryDirectory([new MemoryVolume("disk", 1 << 20)]), null, {
    log: (line) => said.push(line),
    trace: (name) => said.push(name),
  });
  const initiator = new TestInitiator(portalGroup);
  initiator.login({ target });
  await initiator.clearAttention();
  initiator.command(write10(0, 8), { write: true, expectedLength: 4096 });
  const saidAfter = (ms: number) => {
    said.length = 0;
    portalGroup.clock.advance(ms);
    checkIdle(initiator.connection, portalGroup.clock.ms);
    return said.join("\n");
  };
  assert.equal(saidAfter(500), "");
  assert.match(
    saidAfter(1000),
    /volume disk: .* 1\.5 s, and waits for host iqn\S+ to send its data$/,
  );
  const abortTaskSet = { immediate: true, function: 2, initiatorTaskTag: 99 };
  initiator.send(taskManagementRequest, { ...abortTaskSet, cmdSn: initiator.cmdSn });
  assert.equal(said.at(-1), "iscsi.abort");
});
