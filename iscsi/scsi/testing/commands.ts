import assert from "node:assert/strict";
import {
  type CommandOutcome,
  senseText,
  TestInitiator,
  target,
  testPortalGroup,
} from "../../testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "../../testing/memory-volume.ts";

/** Commands as byte strings, for tests of the device server. */

export const sizeBytes = 4 << 20;
export const blocks = sizeBytes / 512;

/** One volume and two logged-in hosts whose initial unit attentions have been cleared. */
export async function attachTwo(volume = new MemoryVolume("disk", sizeBytes)) {
  const portalGroup = testPortalGroup(memoryDirectory([volume]));
  const first = new TestInitiator(portalGroup);
  first.login({ target, isid: 1 });
  await first.clearAttention();
  await first.askPortGroups();
  const second = new TestInitiator(portalGroup);
  second.login({ target, isid: 2 });
  await second.clearAttention();
  await second.askPortGroups();
  return { volume, portalGroup, first, second };
}

/** The port names of the two hosts that `attachTwo` logs in, in TransportID form. */
export const initiatorPorts = [1, 2].map(
  (isid) => `iqn.2026-11.test:initiator,i,0x80000000000${isid}`,
);

export function hex(text: string): Buffer {
  return Buffer.from(text.replaceAll(" ", ""), "hex");
}

export const ready = hex("00 00 00 00 00 00");

export function expectSense(outcome: CommandOutcome, expected: string): void {
  assert.equal(outcome.status, 2);
  assert.equal(senseText(outcome.sense), expected);
}

export function expectGood(outcome: CommandOutcome): void {
  assert.equal(`${outcome.status} ${senseText(outcome.sense)}`, "0 none");
}

export function expectConflict(outcome: CommandOutcome): void {
  assert.equal(outcome.status, 0x18);
}

/** Formats the sense data's field pointer: "c2" is CDB byte 2, "p20.3" parameter byte 20, bit 3. */
export function fieldPointer({ sense }: CommandOutcome): string {
  assert(sense !== null && (sense[15]! & 0x80) !== 0, "no field pointer");
  const source = (sense[15]! & 0x40) === 0 ? "p" : "c";
  const bit = (sense[15]! & 0x08) === 0 ? "" : `.${sense[15]! & 7}`;
  return `${source}${sense.readUInt16BE(16)}${bit}`;
}
