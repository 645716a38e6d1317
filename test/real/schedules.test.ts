import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { calendarSchema } from "../../control/input/read-calendar.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

/** Runs what docs/guides/schedules.md shows under "Run at set times". */

const guide = readFileSync(new URL("../../docs/guides/schedules.md", import.meta.url), "utf8");
const section = guide.split("\n## ").find((part) => part.startsWith("Run at set times"))!;

test("the guide's commands set calendars in the zone of the person who types", async (t) => {
  const environment = { TZ: "Pacific/Honolulu" };
  const cluster = new RealCluster({ bricks: 1, volumes: ["disk0:64MiB"], environment });
  t.after(() => cluster.dispose());
  await cluster.start();
  const address = join(cluster.folder, "usb");
  mkdirSync(address);
  await cluster.callApi("POST /v1/repositories", { name: "usb", address });
  const outputs: string[] = [];
  for (const line of section.match(/^endisk .*/gm)!) {
    const words = [...line.matchAll(/"(.*?)"|\S+/g)].map(([word, quoted]) => quoted ?? word);
    outputs.push(await cluster.endisk(...words.slice(1)));
  }
  assert.match(outputs[2]!, /daily at 02:00 \(Pacific.Honolulu\) +(?:\S+ 02:00:00-10:00|due now)/);
  assert.match(outputs[3]!, /Sunday at 03:30 \(Asia.Tokyo\) +(?:\S+ 03:30:00\+09:00|due now)/);
  const wrong = await cluster.tryEndisk("backup", "schedule", "--all", "--at=2", "--keep=daily=1");
  assert.match(wrong.output, /--at .* must give days and/);
});

test("the guide's examples of calendars are valid", () => {
  const examples = section.match(/^\|.*`$|^\|.*` \|$/gm)!.flatMap((row) => row.match(/`.*?`/g)!);
  assert.equal(examples.length, 6);
  for (const example of examples) calendarSchema.parse(example.slice(1, -1));
});
