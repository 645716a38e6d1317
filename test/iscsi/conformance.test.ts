import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { isRelease } from "../tiers/run-size.ts";
import { examine, shortForms, testNames, type Verdict } from "./conformance-examiner.ts";
import { openWire } from "./conformance-wire.ts";

/**
 * Every test of libiscsi's suite against a cluster of three bricks: each in a process of its
 * own, with a second portal for multipath tests. All must pass except those in the tables below.
 */

const removable = "END's units have no medium that is put in or taken out";
const smallPhysical = "a block is a physical block of its own: nothing can be unaligned";
const wholeUnit = "no number of blocks shall not mean the whole unit (WSNZ)";
const overwrite = "chunks never change: there are no sectors of a medium to write over";

/** Tests that the suite skips, and why that is right. docs/reference/conformance.md says more. */
const skips: Readonly<Record<string, string>> = {
  "PreventAllow.Simple": removable,
  "PreventAllow.Eject": removable,
  "PreventAllow.ITNexusLoss": removable,
  "PreventAllow.Logout": removable,
  "PreventAllow.WarmReset": removable,
  "PreventAllow.ColdReset": removable,
  "PreventAllow.LUNReset": removable,
  "PreventAllow.2ITNexuses": removable,
  "StartStopUnit.Simple": removable,
  "ReadOnly.ReadOnlySBC": "the unit under examination can be written",
  "CompareAndWrite.InvalidDataOutSize": smallPhysical,
  "WriteSame10.InvalidDataOutSize": smallPhysical,
  "WriteSame10.UnmapUnaligned": smallPhysical,
  "WriteSame16.InvalidDataOutSize": smallPhysical,
  "WriteSame16.UnmapUnaligned": smallPhysical,
  "WriteSame10.ZeroBlocks": wholeUnit,
  "WriteSame16.ZeroBlocks": wholeUnit,
  "Sanitize.Overwrite": overwrite,
  "Sanitize.Readonly": overwrite,
  "Sanitize.Reservations": overwrite,
  "Sanitize.Reset": overwrite,
};

/** libiscsi's own buggy tests and their failing assertions (see docs/reference/conformance.md). */
const examinerErrs: Readonly<Record<string, readonly string[]>> = {
  // The last test in this file proves from the recorded PDUs that the bug is libiscsi's.
  "iSCSITMF.LUNResetSimpleAsync": ["test_async_lu_reset_simple.c:157"],
};

/** This test zeroes 256 blocks but expects 257 zeroed blocks, so it gets an unwritten unit. */
const wantsUnwritten = "MultipathIO.CompareAndWrite";
const unwrittenVolume = "unwritten";

/** Each of these volumes runs one test at a time, in parallel. The last one is encrypted. */
const lanes = ["lane1", "lane2", "lane3"];
const encryptedLane = lanes.at(-1)!;
/**
 * The test groups that run on the encrypted volume. CRYPTOGRAPHIC ERASE needs it, and the others do
 * more than plain reads and writes.
 */
const encryptedFamilies = [
  "Sanitize",
  "CompareAndWrite",
  "ExtendedCopy",
  "OrWrite",
  "WriteAtomic16",
];
const onEncrypted = (name: string) =>
  encryptedFamilies.some((family) => name.startsWith(`${family}.`));
/** The PDU opcodes and the task management function code (RFC 7143 §11.2.1.2, §11.5.1). */
const opcode = { taskManagementRequest: 0x02, logoutRequest: 0x06 } as const;
const logicalUnitReset = 5;
/** The number of tests in Debian's libiscsi 1.19. Newer versions have more. */
const namesMin = 230;

const plainLanes = lanes.filter((volume) => volume !== encryptedLane);
const cluster = new RealCluster({
  volumes: [...plainLanes, unwrittenVolume].map((volume) => `${volume}:32GiB`),
});
const allNames = testNames();
/** The two single tests take a fifth of the time of all others. */
const notInGate = [...shortForms, "GetLBAStatus.UnmapSingle", "OrWrite.Verify"];
const names = allNames.filter(
  (name) => isRelease || !notInGate.some((start) => name.startsWith(start)),
);
const families = Map.groupBy(names, (name) => name.slice(0, name.indexOf(".")));
const verdicts = new Map<string, Verdict>();

before(async () => {
  await cluster.start();
  await cluster.endisk("volume", "create", encryptedLane, "--size", "32GiB", "--encrypt");
  const anywhere = names.filter((name) => !onEncrypted(name)).values();
  const encrypted = names.filter(onEncrypted).values();
  await Promise.all(
    lanes.map(async (volume, lane) => {
      const [first, second] = [1 + (lane % 3), 1 + ((lane + 1) % 3)];
      const own = volume === encryptedLane ? encrypted : [];
      for (const name of chain(own, anywhere)) {
        const unit = name === wantsUnwritten ? unwrittenVolume : volume;
        const paths = [cluster.url(first, unit), cluster.url(second, unit)];
        verdicts.set(name, await examine(name, ...paths));
      }
    }),
  );
});
after(() => cluster.dispose());

/** Yields one volume's tests: first those assigned to it, then those from the shared queue. */
function* chain<T>(first: Iterable<T>, shared: IterableIterator<T>): Generator<T> {
  yield* first;
  for (let next = shared.next(); next.done !== true; next = shared.next()) yield next.value;
}

test("every test named in the skip and failure tables exists in libiscsi", () => {
  assert.ok(allNames.length >= namesMin, `${allNames.length} tests`);
  const named = [...Object.keys(skips), ...Object.keys(examinerErrs), wantsUnwritten];
  assert.deepEqual(
    named.filter((name) => !allNames.includes(name)),
    [],
  );
});

for (const [family, members] of families) {
  test(`iscsi-test-cu ${family}: ${members.length} tests`, () => {
    const surprises = members.flatMap((name) => surprise(name, verdicts.get(name)!));
    assert.equal(surprises.length, 0, surprises.join("\n"));
  });
}

function surprise(name: string, verdict: Verdict): string[] {
  const expected = expectedResult(name);
  switch (verdict.result) {
    case "failed":
      if (expected === "failed" && onlyFails(verdict.output, examinerErrs[name]!)) return [];
      return [`${name} failed:\n${verdict.output}`];
    case "skipped":
      return expected === "skipped" ? [] : [`${name} was skipped: ${verdict.reason}`];
    case "passed":
      return expected === "passed" ? [] : [`${name} passed, but a table here says ${expected}`];
  }
}

function expectedResult(name: string): Verdict["result"] {
  if (skips[name] !== undefined) return "skipped";
  return examinerErrs[name] === undefined ? "passed" : "failed";
}

/** Whether the output has failed assertions, and only the expected ones. */
function onlyFails(output: string, assertions: readonly string[]): boolean {
  const failed = [...output.matchAll(/^ +\d+\. (\S+\.c:\d+) /gm)].map(([, at]) => at!);
  return failed.length > 0 && failed.every((at) => assertions.includes(at));
}

test("a unit that is not encrypted has no CRYPTOGRAPHIC ERASE", async () => {
  const verdict = await examine("Sanitize.CryptoErase", cluster.url(1, plainLanes[0]!));
  assert.equal(verdict.result, "skipped");
});

/**
 * libiscsi's test expects the response to its LOGICAL UNIT RESET immediately after queueing the
 * request, and logs out. Request and logout are sent together, so the test has failed before the
 * target sees either.
 */
test("LUNResetSimpleAsync fails before its request reaches the target", async (context) => {
  const wire = await openWire(cluster.portal(1));
  context.after(() => wire.close());
  const url = cluster.url(1, lanes[0]!).replace(cluster.portal(1), wire.portal);
  const verdict = await examine("iSCSITMF.LUNResetSimpleAsync", url);
  assert.equal(verdict.result, "failed");
  const opcodes = wire.pdus.map(({ from, header }) => [from, header[0]! & 0x3f] as const);
  const asked = opcodes.findIndex(([, kind]) => kind === opcode.taskManagementRequest);
  assert.equal(wire.pdus[asked]!.header[1], 0x80 | logicalUnitReset);
  assert.deepEqual(opcodes[asked + 1], ["initiator", opcode.logoutRequest]);
});
