import { test } from "node:test";

const size = process.env.ENDISK_TEST_SIZE || "gate";
if (!/^(gate|release|[1-9]\d*)$/.test(size)) {
  throw new Error(`ENDISK_TEST_SIZE must be gate, release or a number, not "${size}"`);
}

/** With ENDISK_TEST_SIZE=N, a test that searches tries N seeds or rounds. */
export const askedCount = /^\d/.test(size) ? Number(size) : undefined;

/**
 * The gate has half an hour, so it runs few of a test's seeds, modes or rounds. `npm run
 * test:release` runs all of them, and so does any test with ENDISK_TEST_SIZE=release.
 */
export function sized<Size>(sizes: { readonly gate: Size; readonly release: Size }): Size {
  return size === "gate" ? sizes.gate : sizes.release;
}

export const isRelease = sized({ gate: false, release: true });

/**
 * Declares a test that the gate leaves out, in a file whose fixture it needs. Use it for slow tests
 * of speed, balance or reporting, and not for those of lost data or access.
 */
export function releaseTest(name: string, body: test.TestFn): void {
  if (isRelease) void test(name, body);
}
