import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command } from "commander";
import * as fc from "fast-check";
import { backupPrefix } from "../../../brick/cluster/records/backups.ts";
import { keepText } from "../../../brick/cluster/records/keep-rule.ts";
import { durationText, exactDurationText } from "../../../brick/metrics/duration-text.ts";
import { exactSizeText, sizeText } from "../../../brick/metrics/size-text.ts";
import { MiB, volumeBytesMax } from "../../../brick/sizes.ts";
import type { FieldsOf, RouteName } from "../../../control/api/client/api-call.ts";
import { timeField } from "../../../control/api/read-time.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { sizeText as sizeInDashboard } from "../../../control/dashboard/page/text/size.ts";
import { nameAt } from "../../../control/planning/schedule-planner.ts";
import { scheduledPrefix, snapshotName } from "../../../control/state/values.ts";
import { exactTimeText, timeText } from "../../../tools/endisk/command-line/health-text.ts";
import {
  rateSchema,
  sizeSchema,
  volumeSizeSchema,
} from "../../../tools/endisk/command-line/options.ts";
import {
  durationSchema,
  futureTimeSchema,
  keepSchema,
  pastTimeSchema,
} from "../../../tools/endisk/command-line/time-options.ts";
import { endiskCommands } from "../../../tools/endisk/command-tree.ts";
import { codeFiles, readFolder } from "../../testing/source-files.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { Operator } from "../verbs/operator.ts";

/** Whatever END prints must be accepted as input, with the same meaning. */

const wallMs = fc.integer({ min: Date.UTC(2001, 0), max: Date.UTC(2200, 0) });

async function holds<Value>(values: fc.Arbitrary<Value>, check: (value: Value) => void) {
  await fc.assert(fc.property(values, check), { numRuns: 200 });
}

test("a time with milliseconds is read exactly, by the command line and by the API", async () => {
  await holds(wallMs, (ms) => {
    for (const text of [exactTimeText(ms), timeOf(ms)]) {
      assert.equal(pastTimeSchema.parse(text), ms);
      assert.equal(futureTimeSchema.parse(text), ms);
      assert.equal(timeField.parse(text).lastMs, ms);
    }
    assert.equal(pastTimeSchema.parse(JSON.stringify(ms)), ms);
  });
});

test("a point in time given in whole seconds includes all of that second", async () => {
  await holds(wallMs, (ms) => {
    const firstMs = ms - (ms % 1000);
    assert.equal(pastTimeSchema.parse(timeText(ms)), firstMs + 999);
    assert.equal(timeField.parse(timeText(ms)).lastMs, firstMs + 999);
    assert.equal(futureTimeSchema.parse(timeText(ms)), firstMs);
  });
});

test("time formats of other programs are accepted, and invalid times are rejected", () => {
  const noon = Date.UTC(2026, 11, 25, 12);
  const same = ["2026-12-25T13:00:00+01:00", "2026-12-25 06:30-0530", "2026-12-25 12:00:00 UTC"];
  for (const text of [...same, "2026-12-25T12:00:00,000000000Z"]) {
    assert.equal(futureTimeSchema.parse(text), noon, text);
  }
  assert.equal(futureTimeSchema.parse("2026-12-25 12:00"), new Date(2026, 11, 25, 12).getTime());
  const wrong = ["2026-13-01 10:00", "2026-25-12", "2026-02-31", "2026-12-25 25:00", "0000-01-01"];
  for (const text of [...wrong, "2026-12-25 12:00+99:99", "999999w", ""]) {
    assert.equal(pastTimeSchema.safeParse(text).success, false, text);
  }
  assert.equal(timeField.safeParse("2026-12-25T12:00:00").success, false);
});

test("printed durations parse back exactly, or to their printed precision if rounded", async () => {
  await holds(fc.integer({ min: 1, max: 4000 * 86_400 }), (seconds) => {
    const ms = 1000 * seconds;
    assert.equal(durationSchema.parse(exactDurationText(ms)), ms);
    assert.equal(durationText(durationSchema.parse(durationText(ms))), durationText(ms));
    assert.ok(pastTimeSchema.safeParse(`${durationText(ms)} ago`).success);
  });
});

test("printed sizes parse back exactly, or to their printed precision if rounded", async () => {
  const some = fc.oneof(
    fc.integer({ min: 1, max: 20_000 }),
    fc.integer({ min: 1, max: volumeBytesMax / MiB }),
  );
  await holds(some, (count) => {
    assert.equal(volumeSizeSchema.parse(exactSizeText(count * MiB)), count * MiB);
    assert.equal(rateSchema.parse(`${exactSizeText(count)}/s`), count);
    assert.ok(Math.abs(sizeSchema.parse(sizeText(count)) - count) <= count / 100);
    assert.ok(Math.abs(sizeSchema.parse(sizeInDashboard(count)) - count) <= count / 20);
  });
  assert.deepEqual([1.5 * 2 ** 40, 9537 * MiB].map(exactSizeText), ["1.5TiB", "9537MiB"]);
});

test("retention rules, and the names that END gives to snapshots, are valid input", async () => {
  const count = fc.integer({ min: 1, max: 512 });
  await holds(fc.record({ daily: count, yearly: count }, { noNullPrototype: true }), (keep) => {
    assert.deepEqual(keepSchema.parse(keepText(keep)), keep);
  });
  await holds(wallMs, (ms) => {
    for (const prefix of [scheduledPrefix, backupPrefix]) snapshotName.parse(nameAt(prefix, ms));
  });
});

/** Describes an unknown command or option in `words`, or returns null. Arguments are ignored. */
function faultIn(endisk: Command, words: readonly string[]): string | null {
  let command = endisk;
  for (const word of words) {
    const isOption = /^--[a-z-]+$/.test(word);
    if (isOption && word !== "--help" && !command.options.some(({ long }) => long === word)) {
      return `no option ${word}`;
    }
    // Options of `endisk brick` itself are followed by their values.
    if (isOption && command.commands.length > 0) return null;
    if (command.commands.length === 0) continue;
    if (!/^[a-z][a-z-]*$/.test(word)) return null;
    const next = command.commands.find((subcommand) => subcommand.name() === word);
    if (next === undefined) return `no command ${word}`;
    command = next;
  }
  return null;
}

test("every command that a message or a document recommends exists, with its options", () => {
  const endisk = endiskCommands();
  const product = codeFiles.filter(({ path }) => !/\.test\.ts$|^test\//.test(path));
  // Skip template strings that begin with "endisk": they are output, not advice.
  const quoted = /(?<![(?:=] ?)`endisk ([^`\\]+)\\?`/g;
  const named = [...product, ...readFolder("docs", /\.md$/)].flatMap(({ path, text }) =>
    [...text.matchAll(quoted)].map(([, words]) => ({ path, words: words! })),
  );
  assert.ok(named.length > 100);
  const wrong = named.flatMap(({ path, words }) => {
    const fault = faultIn(endisk, words.replaceAll(/[[\]]/g, "").split(/\s+/));
    // These are not commands: `endisk ready` is output, and the others derive keys.
    return fault === null || /^(?:ready|chap|csi chap)\b/.test(words)
      ? []
      : [`${path}: endisk ${words}: ${fault}`];
  });
  assert.deepEqual(wrong, []);
});

test("the times and ids in a snapshot list can be used to select those snapshots", async () => {
  const cluster = await SimCluster.start({ bricks: 1, copies: 1 });
  const operator = new Operator(cluster, { asked: 1, gateway: 1, absent: 0 });
  const order = <Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>) =>
    cluster.world.complete(operator.order(route, ...fields));
  const { uuid } = await order("GET /v1/volumes/{name}", { name: volumeName });
  const take = (name: string) => order("POST /v1/snapshots", { name, volumes: [uuid] });
  const [one, two] = [await take("one"), await take("two")];
  const secondOf = ({ takenAt }: typeof one) => timeText(Date.parse(takenAt));
  assert.equal(secondOf(one), secondOf(two), "both are of the same second");
  const cloneOf = async (from: object) => {
    const asked = { name: uuid, as: operator.name(), ...from };
    return (await order("POST /v1/volumes/{name}/clone", asked)).takenAt;
  };
  for (const { id, takenAt } of [one, two]) {
    assert.equal(await cloneOf({ at: takenAt }), takenAt);
    assert.equal(await cloneOf({ at: exactTimeText(Date.parse(takenAt)) }), takenAt);
    assert.equal(await cloneOf({ snapshot: id }), takenAt);
  }
  assert.equal(await cloneOf({ at: secondOf(two) }), two.takenAt);
  await order("POST /v1/snapshots/{name}/delete", { name: one.id });
  await order("POST /v1/volumes/{name}/resize", { name: uuid, sizeBytes: MiB, shrink: true });
  await order("POST /v1/volumes/{name}/allow", { name: uuid, to: "everyone" });
  await order("POST /v1/volumes/{name}/delete", { name: uuid });
});
