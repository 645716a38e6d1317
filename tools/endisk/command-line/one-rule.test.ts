import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { z } from "zod";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { type Command, decodeEnvelope, encodeEnvelope } from "../../../control/state/commands.ts";
import { exampleCommands } from "../../../control/state/testing/any-command.ts";
import {
  chapUser,
  failureDomain,
  volumeName,
  wrongCopies,
  wrongVolumeSize,
} from "../../../control/state/values.ts";
import {
  addressSchema,
  capacitySchema,
  copiesSchema,
  initiatorNameSchema,
  lunSchema,
  volumeSizeSchema,
} from "./options.ts";

/**
 * Values that the command line accepts must be valid for the cluster, too. Otherwise the error
 * appears only after a brick has started.
 */

function exampleOf<Type extends Command["type"]>(type: Type): Extract<Command, { type: Type }> {
  const found = exampleCommands.find((example) => example.type === type);
  return found as Extract<Command, { type: Type }>;
}

function assertTaken(command: Command): void {
  const decoded = decodeEnvelope(encodeEnvelope({ id: null, timeMs: 0, command }));
  assert.ok(decoded.ok, decoded.ok ? "" : decoded.fault.message);
}

/** Generates random strings from fragments of valid values, so that many are nearly valid. */
function textOf(...pieces: string[]): fc.Arbitrary<string> {
  return fc.array(fc.constantFrom(...pieces), { maxLength: 12 }).map((parts) => parts.join(""));
}

async function check<T>(
  texts: fc.Arbitrary<string>,
  rule: z.ZodType<T>,
  taken: (value: T) => void,
) {
  let acceptedCount = 0;
  const property = fc.property(texts, (text) => {
    const read = rule.safeParse(text);
    if (!read.success) return;
    acceptedCount += 1;
    taken(read.data);
  });
  await fc.assert(property, { numRuns: 2000 });
  assert.ok(acceptedCount > 10, `only ${acceptedCount} values were accepted`);
}

test("the cluster accepts every address that the command line accepts", async () => {
  const joinBrick = exampleOf("joinBrick");
  const texts = fc.oneof(
    textOf("n", "1", ".", "-", "_", ":", "[", "]", "::", "fe80", "%eth0", "3320", "x".repeat(60)),
    fc
      .constantFrom("n1", "vm", "a", "[::1]", "10.0.0.1", "x".repeat(255))
      .map((host) => `${host}:3320`),
  );
  await check(texts, addressSchema, (address) => {
    parseAddress(address);
    assertTaken({
      ...joinBrick,
      peerAddress: address,
      portalAddress: address,
      apiAddress: address,
    });
  });
});

test("the cluster accepts every volume name, size and copy count that the CLI accepts", async () => {
  const createVolume = exampleOf("createVolume");
  await check(textOf("a", "0", "-", ".", "A", "_", "x".repeat(30)), volumeName, (name) => {
    assertTaken({ ...createVolume, name });
  });
  await check(
    textOf("1", "0", "5", ".", "M", "G", "T", "iB", "B", " "),
    volumeSizeSchema,
    (bytes) => {
      assert.equal(wrongVolumeSize(bytes), null);
      assertTaken({ ...createVolume, sizeBytes: bytes });
    },
  );
  await check(textOf("1", "2", "4", "5", "0"), copiesSchema, (count) => {
    assert.equal(wrongCopies(count), null);
  });
});

test("the cluster accepts every failure domain and capacity that the CLI accepts", async () => {
  const joinBrick = exampleOf("joinBrick");
  await check(textOf("rack", "A", "1", ".", "-", "_", " ", "/"), failureDomain, (domain) => {
    assertTaken({ ...joinBrick, domain });
  });
  await check(textOf("1", "0", "5", ".", "G", "T", "iB", "B"), capacitySchema, (capacityBytes) => {
    assertTaken({ ...joinBrick, capacityBytes });
  });
});

test("the cluster accepts every host name, CHAP user and LUN that the CLI accepts", async () => {
  const setInitiator = exampleOf("setInitiator");
  const names = fc
    .tuple(
      fc.constantFrom("iqn.2026-11.", "IQN.1993-08.org.", "eui.", "naa."),
      fc.string({ unit: "grapheme" }),
    )
    .map(([start, end]) => `${start}a:${end}`);
  await check(names, initiatorNameSchema, (name) => assertTaken({ ...setInitiator, name }));
  await check(fc.string(), chapUser, (user) => {
    assertTaken({ ...setInitiator, chap: { ...setInitiator.chap!, user } });
  });
  const allowVolume = exampleOf("allowVolume");
  await check(textOf("2", "5", "0"), lunSchema, (lun) => assertTaken({ ...allowVolume, lun }));
});
