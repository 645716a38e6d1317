import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRecordHeader, encodeRecord } from "../../brick/mirror/records.ts";
import { encodeRequest } from "../../brick/mirror/resync-messages.ts";

const header = {
  kind: "atomicWrite",
  member: 3,
  lengthBytes: 2,
  offset: 2 ** 40,
  after: 258,
} as const;
const golden = "02030000" + "00000002" + "0000010000000000" + "0000000000000102";

test("a record of a mirror has the documented bytes, and reads back", () => {
  assert.equal(
    encodeRecord(header, [Buffer.from("ab", "hex"), Buffer.from("cd", "hex")]).toString("hex"),
    `${golden}abcd`,
  );
  assert.deepEqual(decodeRecordHeader(Buffer.from(golden, "hex")), header);
});

test("a record of an unknown kind, with reserved bits, or with too much data is refused", () => {
  for (const start of ["00", "07", "020300010", "0203000000110001"]) {
    assert.equal(decodeRecordHeader(Buffer.from(start + golden.slice(start.length), "hex")), null);
  }
});

test("a request of a resync has the documented bytes", () => {
  assert.equal(
    encodeRequest(2, [1, 2 ** 32], true).toString("hex"),
    "0201000000000001000100000000",
  );
});
