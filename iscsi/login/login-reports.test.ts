import assert from "node:assert/strict";
import { test } from "node:test";
import { nameSharedEveryMs } from "../session/portal-group.ts";
import type { SharedName } from "../session/session-state.ts";
import {
  account,
  ChapInitiator,
  guardedPortalGroup,
  initiatorName,
  target,
} from "../testing/chap-initiator.ts";
import { type Answer, TestInitiator, testPortalGroup } from "../testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "../testing/memory-volume.ts";
import { loginResponse } from "../wire/pdu.ts";

/** How login problems are reported to the initiator and to the operator. */

const statusOf = ({ values }: Answer) => (values.statusClass << 8) | values.statusDetail;
const directory = () => memoryDirectory([new MemoryVolume("disk", 1 << 20)]);

test("a login waits until the portal has the current access rules", () => {
  const portalGroup = testPortalGroup(directory());
  const { authority } = portalGroup;
  let caughtUp = (_isCurrent: boolean) => {};
  authority.catchUp = (done) => {
    caughtUp = done;
  };
  authority.forbidden.add(target);
  const initiator = new TestInitiator(portalGroup);
  assert.equal(initiator.login({ target }).opcode, -1, "no answer yet");
  authority.forbidden.delete(target);
  caughtUp(true);
  assert.equal(statusOf(initiator.takeAnswer(loginResponse)), 0);
});

test("a portal with possibly stale access rules makes every refusal retryable", () => {
  const open = testPortalGroup(directory());
  const guarded = guardedPortalGroup(account());
  const statuses = () => [
    statusOf(new TestInitiator(open).login({ target })),
    statusOf(new TestInitiator(open).login({ target: `${target}-new` })),
    new ChapInitiator(guarded, `${initiatorName}-new`).prove().status,
    new ChapInitiator(guarded).prove({ secret: Buffer.alloc(16) }).status,
    new ChapInitiator(guarded).prove().status,
  ];
  open.authority.forbidden.add(target);
  assert.deepEqual(statuses(), [0x0202, 0x0203, 0x0201, 0x0201, 0]);
  for (const { authority } of [open, guarded]) authority.catchUp = (done) => done(false);
  assert.deepEqual(statuses(), [0x0301, 0x0301, 0x0301, 0x0301, 0]);
});

test("a refused login is logged with its initiator name, control characters escaped", () => {
  const lines: string[] = [];
  const portalGroup = testPortalGroup(directory(), null, { log: (line) => lines.push(line) });
  new TestInitiator(portalGroup).login({ target, name: "my host\n\u009b2J" });
  assert.ok(
    lines[0]!.endsWith('InitiatorName "my host\\n\\u009b2J" is not an iSCSI name'),
    lines[0],
  );
  new TestInitiator(portalGroup).login({ target: `${target}-new` });
  assert.match(
    lines[1]!,
    /login of iqn.2026-11.test:initiator .* refused: 0203, there is no target/,
  );
});

test("two hosts that share an initiator name are reported, a repeated login is not", () => {
  const reports: SharedName[] = [];
  const portalGroup = testPortalGroup(directory(), null, {
    onNameShared: (shared) => reports.push(shared),
  });
  const logInFrom = (address: string) =>
    assert.equal(statusOf(new TestInitiator(portalGroup, address).login({ target })), 0);
  logInFrom("192.0.2.8");
  logInFrom("192.0.2.8");
  assert.deepEqual(reports, []);
  for (const address of ["192.0.2.9", "192.0.2.8", "192.0.2.9"]) logInFrom(address);
  const addresses = { oldAddress: "192.0.2.8", newAddress: "192.0.2.9" };
  assert.deepEqual(reports, [{ initiator: initiatorName, ...addresses }]);
  portalGroup.clock.advance(nameSharedEveryMs);
  logInFrom("192.0.2.8");
  assert.equal(reports.length, 2);
});
