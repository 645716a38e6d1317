import assert from "node:assert/strict";
import { test } from "node:test";
import { recoveryKeyOf, recoveryKeysIn, recoveryKeyText } from "./recovery-key.ts";

const secret = Buffer.alloc(32, 7);
const text = recoveryKeyText(secret);
const digits = text.slice(-64);

test("a recovery key is found as people copy it or type it from paper", () => {
  const copies = [
    `Keep this:\r\n  ${text}\r\nand more`,
    text.toUpperCase(),
    `${text.slice(0, 60)}\n  ${text.slice(60)}\n`,
    `endisk-recovery- ${digits.replace(/.{8}/g, "$& ")}`,
    ` ${digits}\n`,
  ];
  for (const copy of copies) assert.deepEqual(recoveryKeysIn(copy), [recoveryKeyOf(secret)], copy);
});

test("a digit too few or too many is no recovery key, nor is a hash in another text", () => {
  for (const copy of [text.slice(0, -1), `${text}0`, `${digits}0`, `digest:\n${digits}\n`]) {
    assert.deepEqual(recoveryKeysIn(copy), [], copy);
  }
});
