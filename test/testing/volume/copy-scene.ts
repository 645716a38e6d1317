import assert from "node:assert/strict";
import { sectorBytes } from "../../../brick/sizes.ts";
import { type Bench, bytesOf } from "./gateway-bench.ts";
import { fillWith } from "./sector-model.ts";

/** Helpers for EXTENDED COPY tests: they fill a range and keep a model of its expected contents. */

/** The timeout in simulated time. It is generous because copying real data is slow. */
const limitMs = 120_000;

export function until<T>(bench: Bench, promise: Promise<T>): Promise<T> {
  return bench.cluster.time.until(promise, limitMs);
}

export async function readAt(
  bench: Bench,
  offsetBytes: number,
  lengthBytes: number,
): Promise<Buffer> {
  return bytesOf(await until(bench, bench.gateway.read(offsetBytes, lengthBytes)));
}

/** Makes random writes and holes in the range, and the same in `model`. */
export async function scribble(bench: Bench, fromBytes: number, model: Buffer): Promise<void> {
  const { prng } = bench.cluster;
  const sectors = model.length / sectorBytes;
  for (let count = 0; count < 40; count += 1) {
    const first = prng.between(0, sectors - 1);
    const length = Math.min(prng.pick([1, 3, 8, 64, 128, 200]), sectors - first);
    const bytes = fillWith(prng.chance(0.2) ? 0 : 1000 + count, length);
    bytes.copy(model, first * sectorBytes);
    const at = fromBytes + first * sectorBytes;
    assert.deepEqual(await until(bench, bench.gateway.write(at, [bytes])), { ok: true });
  }
}
