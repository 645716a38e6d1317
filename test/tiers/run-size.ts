/**
 * The gate has half an hour, so it runs few of a test's seeds, modes or rounds. `npm run
 * test:release` runs all of them, and so does any test with ENDISK_TEST_SIZE=release.
 */
export function sized<Size>(sizes: { readonly gate: Size; readonly release: Size }): Size {
  return process.env.ENDISK_TEST_SIZE === "release" ? sizes.release : sizes.gate;
}

/** For a long test that needs the fixture of a file of the gate. */
export const isRelease = sized({ gate: false, release: true });
