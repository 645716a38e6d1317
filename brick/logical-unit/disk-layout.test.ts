import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../platform/prng.ts";
import { MiB } from "../sizes.ts";
import { layoutBytes, layoutFaults, layoutOf, shrinkFault } from "./disk-layout.ts";
import { gptHead, mbrHead } from "./testing/disk-heads.ts";

const sizes = { endBytes: 6 * MiB, diskBytes: 8 * MiB };
const gpt = layoutOf(gptHead(sizes));

test("a disk of another size or sector size than its layout expects is named", () => {
  const xfs = Buffer.from("58465342000010000000000000000800", "hex");
  const cases = [
    [gpt, 8, /^$/],
    [gpt, 9, /^the GPT is for a disk of 8388608 bytes, not 9437184: a guest cannot use the rest/],
    [gpt, 7, /^the GPT .* may find no partitions/],
    [gpt, 5, /^partition 1 ends at byte 6291456, beyond the disk's end at 5242880/],
    [layoutOf(gptHead({ ...sizes, sectorBytes: 4096 })), 8, /^.* sectors of 4096 .* now has 512/],
    [layoutOf(mbrHead(MiB)), 1, /^$/],
    [layoutOf(mbrHead(MiB), 4096), 8, /^the partition table counts sectors of 4096/],
    [layoutOf(xfs), 7, /^the XFS file system ends at byte 8388608/],
  ] as const;
  for (const [layout, size, text] of cases)
    assert.match(layoutFaults(layout, size * MiB).join(), text);
});

test("a shrink is harmless only if it keeps the backup header of a GPT", () => {
  assert.equal(shrinkFault(gpt, 9 * MiB), null);
  assert.match(shrinkFault(gpt, 7 * MiB)!, /may find no partitions/);
});

test("a signature among other data is not taken for a layout", () => {
  const head = new Prng(1).fill(Buffer.alloc(layoutBytes));
  head.write("\x55\xaaEFI PART", 510, "latin1");
  head.writeUInt16LE(0xef53, 1080);
  assert.deepEqual(layoutFaults(layoutOf(head), MiB), []);
});
