import { createRequire } from "node:module";
import { assert } from "../assert.ts";
import { KiB } from "../sizes.ts";
import { type Matrix, multiply } from "./galois-field.ts";

/**
 * Reed-Solomon spends its time multiplying long rows of bytes by one factor. A byte's product is
 * the sum of the products of its two nibbles, and one SIMD instruction looks up 16 nibbles in a
 * table of 16 bytes (Plank, Greenan and Miller, FAST 2013). V8 has no SIMD on x86-64 without
 * SSE4.1, such as QEMU's default processor, so a second loop looks up one byte at a time.
 *
 * The memory of a kernel: a table for each factor, then one step of the sum and of each member.
 * A table has the products of 0 to 255, then those of 0x00, 0x10 ... 0xf0.
 */

export const membersMax = 255;
const tableBytes = 256 + 16;
const stepBytes = 16 * KiB;
const sumAt = 256 * tableBytes;
const membersAt = sumAt + stepBytes;
const pages = Math.ceil((membersAt + membersMax * stepBytes) / (64 * KiB));

/** Each loop adds the products of the bytes from $at up to $end to the bytes from $sum on. */
const loops = {
  simd: `
    (local $low v128) (local $high v128) (local $nibble v128) (local $bytes v128)
    (local.set $low (v128.load (local.get $table)))
    (local.set $high (v128.load offset=256 (local.get $table)))
    (local.set $nibble (i8x16.splat (i32.const 15)))
    (loop $next
      (local.set $bytes (v128.load (local.get $at)))
      (v128.store (local.get $sum)
        (v128.xor (v128.load (local.get $sum))
          (v128.xor
            (i8x16.swizzle (local.get $low) (v128.and (local.get $bytes) (local.get $nibble)))
            (i8x16.swizzle (local.get $high)
              (v128.and (i16x8.shr_u (local.get $bytes) (i32.const 4)) (local.get $nibble))))))
      (local.set $sum (i32.add (local.get $sum) (i32.const 16)))
      (local.set $at (i32.add (local.get $at) (i32.const 16)))
      (br_if $next (i32.lt_u (local.get $at) (local.get $end))))`,
  scalar: `
    (loop $next
      (i32.store8 (local.get $sum)
        (i32.xor (i32.load8_u (local.get $sum))
          (i32.load8_u (i32.add (local.get $table) (i32.load8_u (local.get $at))))))
      (local.set $sum (i32.add (local.get $sum) (i32.const 1)))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (br_if $next (i32.lt_u (local.get $at) (local.get $end))))`,
};

interface Kernel {
  readonly memory: Uint8Array;
  addProducts(table: number, at: number, end: number, sum: number): void;
}

/** TypeScript declares WebAssembly only for browsers. */
declare const WebAssembly: {
  validate(binary: Uint8Array): boolean;
  Module: new (binary: Uint8Array) => object;
  Instance: new (
    module: object,
  ) => {
    exports: { memory: { buffer: ArrayBuffer }; addProducts: Kernel["addProducts"] };
  };
};

/** Null if the processor cannot run that loop. */
export function makeKernel(loop: keyof typeof loops): Kernel | null {
  // Loaded when it is needed, because it takes 24 ms and 5 MiB.
  const watr: typeof import("watr/compile") = createRequire(import.meta.url)("watr/compile");
  const binary = watr.default(`
    (memory (export "memory") ${pages} ${pages})
    (func (export "addProducts") (param $table i32) (param $at i32) (param $end i32)
      (param $sum i32) ${loops[loop]})`);
  if (!WebAssembly.validate(binary)) return null;
  const { exports } = new WebAssembly.Instance(new WebAssembly.Module(binary));
  const memory = new Uint8Array(exports.memory.buffer);
  for (let factor = 0; factor < 256; factor += 1) {
    for (let at = 0; at < tableBytes; at += 1) {
      memory[factor * tableBytes + at] = multiply(factor, at < 256 ? at : (at - 256) << 4);
    }
  }
  return { memory, addProducts: exports.addProducts };
}

let fastest: Kernel | null = null;

function fastestKernel(): Kernel {
  fastest ??= makeKernel("simd") ?? makeKernel("scalar")!;
  return fastest;
}

/** For each row, the sum of the members, each multiplied by its factor in that row. */
export function weightedSums(
  rows: Matrix,
  members: readonly Buffer[],
  allocate: (lengthBytes: number) => Buffer = Buffer.allocUnsafe,
  { memory, addProducts } = fastestKernel(),
): Buffer[] {
  const lengthBytes = members[0]!.length;
  assert(members.every(({ length }) => length === lengthBytes));
  const sums = rows.map(() => allocate(lengthBytes));
  for (let from = 0; from < lengthBytes; from += stepBytes) {
    const count = Math.min(stepBytes, lengthBytes - from);
    // The SIMD loop may run up to 15 bytes past a member, into bytes of the sum that are not used.
    const sum = memory.subarray(sumAt, sumAt + count);
    members.forEach((member, column) => {
      const step = count === lengthBytes ? member : member.subarray(from, from + count);
      memory.set(step, membersAt + column * count);
    });
    rows.forEach((factors, row) => {
      sum.fill(0);
      factors.forEach((factor, column) => {
        const at = membersAt + column * count;
        addProducts(factor * tableBytes, at, at + count, sumAt);
      });
      sums[row]!.set(sum, from);
    });
  }
  return sums;
}
