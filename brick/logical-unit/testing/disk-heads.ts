import { crc32 } from "node:zlib";

/** The first sector of a disk whose only partition ends at `endBytes`. */
export function mbrHead(endBytes: number): Buffer {
  const head = Buffer.alloc(512);
  head[450] = 0x83;
  head.writeUInt32LE(64, 454);
  head.writeUInt32LE(endBytes / 512 - 64, 458);
  head.writeUInt16LE(0xaa55, 510);
  return head;
}

/** The same with a GPT, made for a disk of `diskBytes`. */
export function gptHead({ endBytes = 0, diskBytes = 0, sectorBytes = 512 }): Buffer {
  const head = Buffer.alloc(3 * sectorBytes);
  const [header, entry] = [head.subarray(sectorBytes), head.subarray(2 * sectorBytes)];
  header.write("EFI PART");
  const fields = { 12: 92, 32: diskBytes / sectorBytes - 1, 72: 2, 80: 1, 84: 128 };
  for (const [at, value] of Object.entries(fields)) header.writeUInt32LE(value, Number(at));
  header.writeUInt32LE(crc32(header.subarray(0, 92)), 16);
  entry.fill(1, 0, 16).writeUInt32LE(endBytes / sectorBytes - 1, 40);
  return head;
}
