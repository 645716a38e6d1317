import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { calendarSchema } from "../../control/input/read-calendar.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

/** Runs the schedules of docs/guides/schedules.md, with the folder of docs/guides/backups.md. */

function sectionOf(page: string, heading: string): string {
  const guide = readFileSync(new URL(`../../docs/guides/${page}`, import.meta.url), "utf8");
  return guide.split("\n## ").find((part) => part.startsWith(heading))!;
}
const section = sectionOf("schedules.md", "Run at set times");

const environment = { TZ: "Pacific/Honolulu" };
const volumes = ["disk0:64MiB", "disk1:64MiB"];
const cluster = new RealCluster({ bricks: 1, volumes, environment });

async function follow(text: string): Promise<string[]> {
  const outputs: string[] = [];
  for (const line of text.match(/^endisk .*/gm)!) {
    const words = [...line.matchAll(/"(.*?)"|\S+/g)].map(([word, quoted]) => quoted ?? word);
    outputs.push(await cluster.endisk(...words.slice(1)));
  }
  return outputs;
}

before(async () => {
  await cluster.start();
  const folder = join(cluster.folder, "nas");
  mkdirSync(folder);
  const [create] = /^endisk repository create nas .*/m.exec(sectionOf("backups.md", "Set it up"))!;
  await follow(create.replace("/mnt/nas/end", folder));
});
after(() => cluster.dispose());

test("the guide's schedule backs two disks up at one instant", async () => {
  await follow(sectionOf("schedules.md", "Volumes of one instant"));
  const backups = async () =>
    (await cluster.callApi("GET /v1/backups", { repository: "nas" })).items;
  await cluster.waitFor("both backups", async () => (await backups()).length === 2);
  const [first, second] = await backups();
  assert.notEqual(first!.volume, second!.volume);
  assert.equal(first!.takenAt, second!.takenAt);
});

test("the guide's commands set calendars in the zone of the person who types", async () => {
  const outputs = await follow(section);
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
