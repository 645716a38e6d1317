import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { commandsUnder, fullName } from "../../tools/endisk/command-line/help.ts";
import { endiskCommands } from "../../tools/endisk/command-tree.ts";
import { endiskPath, runEndisk } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo, run } from "../harness/run-tool-io.ts";
import { waysOut } from "../harness/ways-out-io.ts";

const cluster = new RealCluster({ bricks: 1, restart: false, volumes: ["disk0:1MiB"] });
after(() => cluster.dispose());
const shell = (script: string, ...args: string[]) =>
  run("bash", "-o", "pipefail", "-c", script, ...args);

test("every command that writes a disk out takes a pipe, and a time unless it reads a backup", async () => {
  await cluster.start();
  const { image, ways } = await waysOut(cluster, 9 * MiB);
  const writers = commandsUnder(endiskCommands()).filter(({ options }) =>
    options.some(({ long }) => long === "--overwrite"),
  );
  assert.deepEqual(
    writers.map(fullName),
    Object.keys(ways).map((name) => `endisk ${name}`),
  );
  const { takenAt } = await cluster.callApi("POST /v1/snapshots", {
    name: "then",
    volumes: ["out"],
  });
  await qemuIo(cluster.url(1, "out"), "write -P 7 0 64k");

  await cluster.endisk("volume", "delete", "disk0");
  const piped = [
    "volume",
    "import",
    "disk0",
    "-",
    "--size",
    "1GiB",
    "--copies",
    "1",
    "--data",
    cluster.data,
  ];
  const said = await shell('cat "$0" | "$@" >/dev/full; echo exit $?', image, endiskPath, ...piped);
  assert.match(said, /note: the GPT is for a disk of 9437184 bytes/);
  assert.match(said, /its answer is lost: the output is on a full file system.*\nexit 1/);
  await run("qemu-img", "compare", image, cluster.url(1));

  for (const [name, args] of Object.entries(ways)) {
    if (name === "rescue") await cluster.stop();
    const time = name === "backup restore" ? [] : ["--at", takenAt];
    await shell('"$@" | cmp - "$0"', image, endiskPath, ...args, "-", ...time);
  }
  const twice = await runEndisk([
    "rescue",
    "disk0",
    "--data",
    cluster.data,
    "--to",
    join(cluster.folder, "a.img"),
  ]);
  assert.match(
    twice.output,
    /2 volumes named disk0: give the uuid of one \(\w{32}, \w{32} is deleted/,
  );
});
