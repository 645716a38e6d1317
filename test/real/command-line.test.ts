import assert from "node:assert/strict";
import { chmodSync, cpSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { RealCluster } from "../../tools/harness/real-cluster-io.ts";
import { runTool } from "../../tools/harness/run-tool-io.ts";

/** The executable as people and scripts see it: its output, refusals and exit codes. */

const endiskPath = fileURLToPath(new URL("../../tools/bin/endisk", import.meta.url));
const cluster = new RealCluster({ bricks: 1 });

before(() => cluster.start());
after(() => cluster.dispose());

function endisk(...args: string[]) {
  return runTool(endiskPath, args);
}

test("every command has help", async () => {
  const commands = [
    [],
    ["up"],
    ["init"],
    ["brick"],
    ["brick", "list"],
    ["brick", "show"],
    ["brick", "drain"],
    ["brick", "remove"],
    ["join-token"],
    ["status"],
    ["events"],
    ["volume"],
    ["volume", "create"],
    ["volume", "list"],
    ["volume", "show"],
    ["volume", "resize"],
    ["volume", "set"],
    ["volume", "pin"],
    ["volume", "delete"],
    ["volume", "undelete"],
    ["volume", "allow"],
    ["volume", "deny"],
    ["initiator"],
    ["host", "add"],
    ["host", "remove"],
    ["host", "list"],
    ["host", "show"],
    ["discovery", "chap", "set"],
    ["discovery", "chap", "clear"],
  ];
  for (const command of commands) {
    const { code, output } = await endisk(...command, "--help");
    assert.equal(code, 0, output);
    assert.match(output, new RegExp(`^Usage: endisk ${command.join(" ")}`), command.join(" "));
  }
});

test("a wrong value is refused with exit code 2 and what would be right", async () => {
  for (const [args, expected] of [
    [["volume", "create", "disk1", "--size", "big"], /--size "big" is not a size/],
    [["volume", "create", "Disk"], /NAME "Disk" is not a volume name/],
    [["status", "--api", "nowhere"], /--api "nowhere" is not an address: write HOST:PORT/],
    [["up", "--bricks", "0"], /--bricks "0" must be from 1 to 16/],
    [["up", "--portal", "127.0.0.1:3280"], /overlap/],
    [["brick"], /--data DIR is missing/],
    [
      ["brick", "--data", "/nonexistent", "--listen", "0.0.0.0:1"],
      /name the one that other machine/,
    ],
    [["up", "--listen", "[::]:3300"], /--listen "\[::\]:3300" stands for every address/],
    [["brick", "--data", "/nonexistent", "--join", "127.0.0.1:1"], /belong together/],
    [["host", "add", "host", "--no-auth"], /NAME "host" is not an iSCSI name: iqn/],
    [["volume", "allow", "disk0"], /give one of these: the iSCSI name of an INITIATOR/],
    [["volume", "allow", "disk0", "--no-auth", "--lun", "1"], /--lun needs an INITIATOR/],
    [["volume", "allow", "disk0", "iqn.2026-11.test:a", "--lun", "256"], /must be from 0 to 255/],
    [["events", "--since", "yesterday"], /--since "yesterday" is not the number of an event/],
    [["brick", "--data", "/nonexistent", "list"], /write --data behind the subcommand/],
    [["frobnicate"], /unknown command/],
  ] as const) {
    const { code, output } = await endisk(...args);
    assert.equal(code, 2, `${args.join(" ")}: ${output}`);
    assert.match(output, expected);
    assert.doesNotMatch(output, /\n +at /, "no stack trace");
  }
});

test("`endisk up` makes no second cluster beside the bricks of another one", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-up-"));
  t.after(() => rmSync(folder, { recursive: true }));
  cpSync(cluster.brickFolder(1), join(folder, "brick-2"), { recursive: true });
  const beside = await endisk("up", "--data", folder);
  assert.equal(beside.code, 5, beside.output);
  assert.match(beside.output, /brick-1 holds no brick, but .*brick-2 does: put brick 1 back/);
  const within = await endisk("up", "--data", join(folder, "brick-2"));
  assert.equal(within.code, 5, within.output);
  assert.match(within.output, /brick-2 is the folder of a single brick: run it with `endisk brick/);
  assert.deepEqual(readdirSync(folder), ["brick-2"]);
});

test("a volume's life on the command line", async () => {
  const data = ["--data", cluster.data];
  const made = await endisk(
    "volume",
    "create",
    "v1",
    "--size",
    "2GiB",
    "--copies",
    "1",
    "--json",
    ...data,
  );
  assert.equal(made.code, 0, made.output);
  assert.equal(JSON.parse(made.output).sizeBytes, 2 * 2 ** 30);
  assert.equal(JSON.parse(made.output).loopback, true, "a new volume is open at loopback portals");
  assert.equal((await endisk("volume", "create", "v1", "--copies", "1", ...data)).code, 5);
  const grown = await endisk("volume", "resize", "v1", "--size", "3GiB", "--json", ...data);
  assert.equal(JSON.parse(grown.output).sizeBytes, 3 * 2 ** 30);
  const listed = JSON.parse((await endisk("volume", "list", "--json", ...data)).output);
  assert.deepEqual(
    listed.map((volume: { name: string }) => volume.name),
    ["disk0", "v1"],
  );
  assert.equal((await endisk("volume", "delete", "v1", ...data)).code, 0);
  assert.equal((await endisk("volume", "show", "v1", ...data)).code, 4);
  // The name is free again, and the new volume is another one.
  const again = await endisk("volume", "create", "v1", "--size", "1GiB", "--json", ...data);
  assert.equal(again.code, 0, again.output);
  assert.notEqual(JSON.parse(again.output).uuid, JSON.parse(made.output).uuid);
  assert.equal((await endisk("volume", "delete", "v1", ...data)).code, 0);
  assert.equal((await endisk("volume", "show", "none", ...data)).code, 4);
  assert.equal((await endisk("brick", "show", "77", ...data)).code, 4);
});

test("a data directory in use is refused", async () => {
  const up = await endisk("up", "--data", cluster.data);
  assert.equal(up.code, 7, up.output);
  const brick = await endisk("brick", "--data", join(cluster.data, "brick-1"));
  assert.equal(brick.code, 7, brick.output);
});

test("an address in use is named at once", async () => {
  const other = join(cluster.folder, "other");
  const args = ["--data", other, "--api", cluster.api(5), "--portal", cluster.portal(1)];
  const { code, output } = await endisk("up", ...args);
  assert.equal(code, 7, output);
  assert.ok(output.includes(`${cluster.portal(1)} is in use`), output);
});

test("a wrong secret is refused, and a secret file that others can read is not used", async () => {
  const stranger = mkdtempSync(join(tmpdir(), "endisk-stranger-"));
  try {
    const made = await endisk(
      "init",
      "--data",
      stranger,
      "--listen",
      "127.0.0.1:1",
      "--portal",
      "127.0.0.1:2",
      "--api",
      "127.0.0.1:3",
      "--capacity",
      "256MiB",
    );
    assert.equal(made.code, 0, made.output);
    const refused = await runTool(
      endiskPath,
      ["status", "--api", cluster.api(1), "--data", stranger],
      { env: { XDG_STATE_HOME: join(stranger, "state") } },
    );
    assert.equal(refused.code, 6, refused.output);
    const said = `the brick at ${cluster.api(1)} refuses the cluster secret in ${stranger}: name`;
    assert.ok(refused.output.includes(said), refused.output);
    chmodSync(join(stranger, "cluster.secret"), 0o644);
    const loose = await endisk("brick", "--data", stranger);
    assert.equal(loose.code, 6, loose.output);
    assert.match(loose.output, /others can read it/);
  } finally {
    rmSync(stranger, { recursive: true });
  }
});

test("no cluster there: exit code 3", async () => {
  const { code, output } = await endisk("status", "--data", "/nonexistent");
  assert.equal(code, 3, output);
});

test("an operating system error is one line that says what to do, and an exit code", async () => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-refused-"));
  const file = join(folder, "file");
  writeFileSync(file, "");
  const data = ["--data", join(folder, "data"), "--bricks", "1"];
  const [free, other] = [cluster.api(6), cluster.api(7)];
  const missing = "203.0.113.1:3260";
  try {
    for (const [args, expected, exit] of [
      [["up", "--data", file], /file that is not a directory/, 2],
      [["brick", "--data", file], /file that is not a directory/, 2],
      [
        ["up", ...data, "--api", free, "--portal", missing],
        /^endisk: 203\.0\.113\.1:3260 is not/,
        2,
      ],
      [
        ["up", ...data, "--api", missing, "--portal", free],
        /^endisk: 203\.0\.113\.1:3260 is not/,
        2,
      ],
      [["status", "--data", cluster.data, "--api", other], /: nothing listens there: start /, 3],
    ] as const) {
      const { code, output } = await endisk(...args);
      assert.equal(code, exit, `${args.join(" ")}: ${output}`);
      assert.match(output, expected);
      assert.equal(output.trim().split("\n").length, 1, output);
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("a cluster of which no brick can run ends at once, and says why", async () => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-none-"));
  try {
    const data = ["--data", join(folder, "data"), "--bricks", "1", "--capacity", "256MiB"];
    const addresses = ["--portal", cluster.portal(8), "--api", cluster.api(8)];
    const missing = join(folder, "no.key");
    const { code, output } = await endisk(
      "up",
      ...data,
      ...addresses,
      "--master-key-file",
      missing,
    );
    assert.equal(code, 1, output);
    assert.match(output, /^brick 1: endisk: --master-key-file .*no\.key does not exist$/m);
    assert.match(output, /^endisk: no brick is left running/m);
  } finally {
    rmSync(folder, { recursive: true });
  }
});
