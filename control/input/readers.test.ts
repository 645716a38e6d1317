import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { GiB, MiB } from "../../brick/sizes.ts";
import { parseWithChoices } from "./read-choice.ts";
import { readDuration } from "./read-duration.ts";
import { type Reading, readNumber } from "./read-number.ts";
import { readRate, readSize } from "./read-size.ts";

/** Each text has its value, or a fault that matches. */
function check(read: (text: string) => Reading<number>, cases: Record<string, number | RegExp>) {
  for (const [text, expected] of Object.entries(cases)) {
    if (typeof expected === "number") assert.deepEqual(read(text), { value: expected }, text);
    else assert.match(read(text).fault ?? "", expected, text);
  }
}

test("a comma in a number is read only where it has one meaning", () => {
  check(readNumber, {
    "1,5": 1.5,
    "0,125": 0.125,
    "1.125": 1.125,
    "1,048,576": 1_048_576,
    "1,000.5": 1000.5,
    "20 000": 20_000,
    "1,000": /write 1000 or 1 in place of 1,000/,
    "1,00,0": /not a number/,
    "": /not a number/,
  });
});

test("a size takes its own unit, or that of its field", () => {
  check(readSize, { " 2 gib ": 2 * GiB, "2G": 2 * GiB, "2Gi": 2 * GiB, "2Gb": 2e9, "9 bytes": 9 });
  check(readSize, { "1,000 GiB": /ambiguous/, "1iB": /not a size/, "1Mbit": /not a size/ });
  check((text) => readSize(text, GiB), { "1,5": 1.5 * GiB, "512MiB": 512 * MiB, "7B": 7 });
});

test("a rate in bits is never read as bytes", () => {
  check(readRate, { "100Mbit": 12.5e6, "1 Gbit/s": 125e6, "100Mbps": 12.5e6, "8Mibit": MiB });
  check(readRate, { "100MB/s": 1e8, "100MBps": 1e8, "20mib/s": 20 * MiB, "20M": 20 * MiB });
  check(readRate, { "100Mb/s": /100MB\/s for bytes, or 100Mbit\/s for bits/, "100mb": /ambig/ });
});

test("a duration takes fractions, words and several parts", () => {
  const read = (text: string): Reading<number> => {
    const { value, fault } = readDuration(text);
    return fault === undefined ? { value: value.ms / 60_000 } : { fault };
  };
  check(read, { "6m": 6, "1.5h": 90, "1H30M": 90, "2 Days": 2880, "1mo": 43_200, "1y": 525_600 });
  check(read, {
    "6M": /ambiguous/,
    "1y 6m": /ambiguous/,
    "1,000s": /ambiguous/,
    "5": /not a/,
    "5ms": /not a/,
  });
});

test("a choice is read in any case and at any depth, and other text keeps its case", () => {
  const level = z.enum(["info", "ReadOnly"]);
  const schema = z.object({ name: z.string(), levels: z.array(z.union([level, z.number()])) });
  const given = { name: "INFO ", levels: ["INFO ", 1, "readonly"] };
  const levels = ["info", 1, "ReadOnly"];
  assert.deepEqual(parseWithChoices(schema, given).data, { name: "INFO ", levels });
  assert.equal(parseWithChoices(level, "Info").data, "info");
  for (const wrong of ["Inform", undefined, {}]) assert.ok(parseWithChoices(level, wrong).error);
});
