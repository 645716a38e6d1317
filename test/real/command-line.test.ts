import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import type { RouteName } from "../../control/api/client/api-call.ts";
import { routes } from "../../control/api/http/routes.ts";
import type { Job } from "../../control/api/resources/cluster-resources.ts";
import { runClient, runEndisk } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo } from "../harness/run-tool-io.ts";
import { isRelease } from "../tiers/run-size.ts";

/** Tests the `endisk` executable: its output, error messages and exit codes. */

const cluster = new RealCluster({ bricks: 1 });

before(() => cluster.start());
after(() => cluster.dispose());

function endisk(...args: string[]) {
  const runsBricks = /^(?:up|init|brick --data)\b/.test(args.join(" "));
  return runsBricks ? runEndisk(args) : runClient(args);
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
    ["upgrade"],
    ["status"],
    ["events"],
    ["volume"],
    ["volume", "create"],
    ["volume", "list"],
    ["volume", "show"],
    ["volume", "resize"],
    ["volume", "set"],
    ["volume", "codes"],
    ["volume", "pin"],
    ["volume", "limit"],
    ["volume", "label"],
    ["volume", "delete"],
    ["volume", "destroy"],
    ["volume", "undelete"],
    ["volume", "attach-token"],
    ["attach"],
    ["detach"],
    ["volume", "allow"],
    ["volume", "deny"],
    ["job", "show"],
    ["backup", "create"],
    ["backup-server", "open"],
    ["host"],
    ["host", "add"],
    ["host", "remove"],
    ["host", "list"],
    ["host", "show"],
    ["discovery", "chap", "set"],
    ["discovery", "chap", "clear"],
  ];
  for (const command of commands) {
    const { code, output } = await runClient([...command, "--help"]);
    assert.equal(code, 0, output);
    assert.match(output, new RegExp(`^Usage: endisk ${command.join(" ")}`), command.join(" "));
  }
});

test("an invalid argument gives exit code 2, and a message that says what is valid", async () => {
  for (const [args, expected] of [
    [["volume", "create", "disk1", "--size", "big"], /--size "big" is not a size/],
    [["volume", "create", "Disk"], /NAME "Disk" is not a volume name/],
    [["status", "--api", "nowhere"], /--api "nowhere" is not an address: write HOST:PORT/],
    [["up", "--bricks", "0"], /--bricks "0" must be from 1 to 16/],
    [["up", "--portal", "127.0.0.1:3280"], /overlap/],
    [["brick"], /--data DIR is missing/],
    [["brick", "--data", "/nonexistent"], /holds no brick: if it had one, mount its disk/],
    [["cluster", "set", "--lost-after", "soon"], /is not a duration: write a number/],
    [
      ["brick", "--data", "/nonexistent", "--listen", "0.0.0.0:1"],
      /name the one that other machine/,
    ],
    [["up", "--listen", "[::]:3320"], /--listen "\[::\]:3320" stands for every address/],
    [["brick", "--data", "/nonexistent", "--join", "127.0.0.1:1"], /belong together/],
    [["host", "add", "host", "--no-auth"], /NAME "host" is not an iSCSI name: iqn/],
    [["volume", "allow", "disk0"], /give one of these: the iSCSI name of a HOST/],
    [["volume", "allow", "disk0", "--no-auth", "--lun", "1"], /--lun needs a HOST/],
    [["volume", "allow", "disk0", "iqn.2026-11.test:a", "--lun", "256"], /must be from 0 to 255/],
    [["events", "--since", "yesterday"], /--since "yesterday" is not the number of an event/],
    [["brick", "--data", "/nonexistent", "list"], /write --data after the subcommand/],
    [["project", "set", "lab", "--quota", "100"], /--quota "100" is below 1MiB: write a number/],
    [["project", "set", "lab", "--provisioned", "100"], /--provisioned "100" is below 1MiB/],
    [["frobnicate"], /unknown command/],
  ] as const) {
    const { code, output } = await endisk(...args);
    assert.equal(code, 2, `${args.join(" ")}: ${output}`);
    assert.match(output, expected);
    assert.doesNotMatch(output, /\n +at /, "no stack trace");
  }
});

test("`endisk up` refuses to create a cluster in a folder that has other bricks", async (t) => {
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

test("a volume can be created, resized, listed and deleted, and its name reused", async () => {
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
  assert.equal(JSON.parse(made.output).access, "loopback");
  assert.equal((await endisk("volume", "create", "v1", "--copies", "1", ...data)).code, 5);
  const grown = await endisk("volume", "resize", "v1", "--size", "3GiB", "--json", ...data);
  assert.equal(JSON.parse(grown.output).sizeBytes, 3 * 2 ** 30);
  const listed = JSON.parse((await endisk("volume", "list", "--json", ...data)).output);
  assert.deepEqual(
    listed.items.map((volume: { name: string }) => volume.name),
    ["disk0", "v1"],
  );
  assert.equal((await endisk("volume", "delete", "v1", ...data)).code, 0);
  assert.equal((await endisk("volume", "show", "v1", ...data)).code, 4);
  // The name is free again, and the new volume gets a new uuid.
  const again = await endisk("volume", "create", "v1", "--size", "1GiB", "--json", ...data);
  assert.equal(again.code, 0, again.output);
  assert.notEqual(JSON.parse(again.output).uuid, JSON.parse(made.output).uuid);
  assert.equal((await endisk("volume", "delete", "v1", ...data)).code, 0);
  assert.equal((await endisk("volume", "show", "none", ...data)).code, 4);
  assert.equal((await endisk("brick", "show", "77", ...data)).code, 4);
});

test("a data directory that another process is using is refused", async () => {
  const up = await endisk("up", "--data", cluster.data);
  assert.equal(up.code, 7, up.output);
  const brick = await endisk("brick", "--data", join(cluster.data, "brick-1"));
  assert.equal(brick.code, 7, brick.output);
});

test("`endisk up` fails at once if an address is in use, and names it", async () => {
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
    const refused = await runEndisk(["status", "--api", cluster.api(1), "--data", stranger], {
      env: { XDG_STATE_HOME: join(stranger, "state") },
    });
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

test("a command exits with code 3 if the data folder has no cluster", async () => {
  const { code, output } = await endisk("status", "--data", "/nonexistent");
  assert.equal(code, 3, output);
});

if (isRelease) {
  test("an operating system error is reported in one line, with a fitting exit code", async () => {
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

  test("`endisk up` exits at once with the reason if no brick can start", async () => {
    const folder = mkdtempSync(join(tmpdir(), "endisk-none-"));
    try {
      const data = ["--data", join(folder, "data"), "--bricks", "1", "--capacity", "256MiB"];
      const addresses = [
        "--portal",
        cluster.portal(8),
        "--api",
        cluster.api(8),
        "--listen",
        cluster.listen(8),
      ];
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
}

/** Creates a volume with some data and a repository, both of this name, and makes one backup. */
async function backUpNewVolume(name: string, ...options: string[]): Promise<void> {
  await cluster.endisk("volume", "create", name, "--size", "64MiB", "--copies", "1");
  await qemuIo(cluster.url(1, name), "write -P 7 0 1M");
  mkdirSync(join(cluster.folder, name));
  await cluster.endisk(
    "repository",
    "create",
    name,
    "--at",
    join(cluster.folder, name),
    ...options,
  );
  await cluster.endisk("backup", "create", name, "--to", name);
}

/** Fields that change continuously on an idle cluster. Only their types are compared. */
const movingField =
  /^(?:version|deletedAt|restorableUntil|(?:memory|used|free|writable|reclaimable|reserve)Bytes)$/;

function parseSteady(json: string) {
  return JSON.parse(json, (key, value) => {
    // A worker wakes and is idle again between any two requests.
    if (key === "workers") return value.map(({ name }: { name: string }) => name);
    return movingField.test(key) ? typeof value : value;
  });
}

test("with --json, every list and show command prints exactly the HTTP API's reply", async () => {
  // 1. Create one resource of each kind, so that no list is empty.
  const host = "iqn.2026-12.example:host1";
  await backUpNewVolume("db");
  await cluster.callApi("POST /v1/volumes", { name: "gone", sizeBytes: 2 ** 26, copies: 1 });
  await cluster.callApi("POST /v1/volumes/{name}/delete", { name: "gone" });
  await cluster.callApi("POST /v1/snapshots", { name: "noon", volumes: ["db"] });
  const schedule = { volumes: ["db"], keep: { daily: 3 } };
  await cluster.callApi("POST /v1/schedules", schedule);
  await cluster.callApi("POST /v1/backup-schedules", { ...schedule, repository: "db" });
  await cluster.callApi("POST /v1/volumes/{name}/journal", { name: "db", windowSeconds: 7200 });
  await cluster.callApi("POST /v1/hosts", { name: host, chap: {} });
  await cluster.endisk("project", "create", "lab", "--provisioned", "1TiB", "--volumes", "0");
  await cluster.endisk("project", "set", "lab", "--volumes", "none", "--snapshots", "9");
  await cluster.endisk("volume", "move", "db", "--project", "lab");
  assert.match(await cluster.endisk("project", "list"), /lab +\S+ +64MiB of 1TiB +1 +4 of 9/);
  await cluster.callApi("POST /v1/certificate/make");
  await cluster.endisk("notify", "add", "ops", "--smtp", "127.0.0.1:1", "--to", "ops@example.org");
  const { id } = await cluster.callApi("POST /v1/snapshots/{name}/digests", { name: "noon" });
  const { token } = await cluster.callApi("POST /v1/api-tokens", { name: "reader", role: "admin" });
  const code = (await cluster.callApi("POST /v1/login-links")).links[0]!.split("#")[1]!;
  await cluster.callApi("POST /v1/session/first", { code, name: "ada", password: "correct horse" });

  // 2. Compare each command with a plain HTTP request. The path is the route's, unless it is given.
  const listings: [command: string, route: RouteName, path?: string][] = [
    ["status", "GET /v1/status"],
    ["events", "GET /v1/events"],
    ["job list", "GET /v1/jobs"],
    [`job show ${id}`, "GET /v1/jobs/{id}", `/v1/jobs/${id}`],
    ["volume list", "GET /v1/volumes"],
    ["volume list --deleted", "GET /v1/deleted-volumes"],
    ["volume show db", "GET /v1/volumes/{name}", "/v1/volumes/db"],
    ["volume codes", "GET /v1/codes"],
    ["space", "GET /v1/space"],
    ["snapshot list", "GET /v1/snapshots"],
    ["snapshot list --schedules", "GET /v1/schedules"],
    ["snapshot list --journals", "GET /v1/journals"],
    ["snapshot show noon", "GET /v1/snapshots/{name}", "/v1/snapshots/noon"],
    ["repository list", "GET /v1/repositories", "/v1/repositories?sizes=true"],
    ["backup status", "GET /v1/backup-status"],
    ["backup status --missing", "GET /v1/backup-status/missing"],
    ["backup status --schedules", "GET /v1/backup-schedules"],
    ["backup list --repository db", "GET /v1/backups", "/v1/backups?repository=db"],
    ["brick list", "GET /v1/bricks"],
    ["brick show 1", "GET /v1/bricks/{number}", "/v1/bricks/1"],
    ["brick can-stop 1", "GET /v1/bricks/{number}/can-stop", "/v1/bricks/1/can-stop"],
    ["host list", "GET /v1/hosts"],
    [`host show ${host}`, "GET /v1/hosts/{name}", `/v1/hosts/${host}`],
    ["project list", "GET /v1/projects"],
    ["project show lab", "GET /v1/projects/{name}", "/v1/projects/lab"],
    ["user list", "GET /v1/users"],
    ["api-token list", "GET /v1/api-tokens"],
    ["credential list", "GET /v1/credentials"],
    ["certificate show", "GET /v1/certificate"],
    ["notify list", "GET /v1/receivers"],
    ["secret status", "GET /v1/secret"],
    ["secret recovery-key", "GET /v1/secret/recovery-key"],
    ["cluster show", "GET /v1/settings"],
  ];
  const headers = { authorization: `Bearer ${token}` };
  for (const [command, route, path = route.slice("GET ".length)] of listings) {
    const read = async () =>
      parseSteady(await (await fetch(`http://${cluster.api(1)}${path}`, { headers })).text());
    // A schedule or garbage collection may change the state while the command runs.
    await cluster.waitFor(`a steady reply to ${route}`, async () => {
      const reply = await read();
      const { code, output } = await cluster.tryEndisk(...command.split(" "), "--json");
      // The only brick can never stop.
      assert.equal(code, command.includes("can-stop") ? 8 : 0, output);
      if (!isDeepStrictEqual(await read(), reply)) return false;
      assert.deepEqual(parseSteady(output), reply);
      assert.notEqual(reply.items?.length, 0, command);
      return true;
    });
  }

  // 3. The audit log is printed as one line for each entry, and grows when it is read.
  const exported = (await cluster.endisk("audit", "--json", "--since", "1h")).trim().split("\n");
  const { items } = await cluster.callApi("GET /v1/audit");
  assert.deepEqual(
    exported.map((line) => JSON.parse(line)),
    items.slice(0, exported.length),
  );
  assert.match(
    await cluster.endisk("audit"),
    /ok +user ada from 127\.0\.0\.1 +POST \/v1\/session\/first/,
  );
  listings.push(["audit", "GET /v1/audit"]);

  // 4. Check that the list above covers every GET route that has a command.
  const withCommand = Object.entries(routes)
    .filter(([name, { commands }]) => name.startsWith("GET ") && commands !== undefined)
    .map(([name]) => name);
  // These need two sites, so mirror-commands.test.ts compares them.
  const withSites = ["GET /v1/sites", "GET /v1/mirrors", "GET /v1/mirrors/{name}"];
  // Commands ask these to resolve --at or to read a mount, and none prints their replies.
  const unprinted = ["GET /v1/date", "GET /v1/backups/find", "GET /v1/mounts/{id}/data"];
  // top.test.ts checks `top`, whose reply is never the same twice.
  listings.push(["top", "GET /v1/top"]);
  const compared = [...listings.map(([, route]) => route), ...withSites, ...unprinted];
  assert.deepEqual(compared.sort(), withCommand.sort());
});

test("`repository verify` runs as a job, whose result `job show` prints again", async () => {
  const data = ["--data", cluster.data];
  await backUpNewVolume("usb");
  const intact: Job = JSON.parse(await cluster.endisk("repository", "verify", "usb", "--json"));
  assert.deepEqual([intact.kind, intact.state, intact.result?.damagedCount], ["verify", "done", 0]);
  assert.ok(intact.result!.readBytes! > 0);
  assert.deepEqual(JSON.parse(await cluster.endisk("job", "show", intact.id!, "--json")), intact);
  const row = new RegExp(`^${intact.id} +verifying repository usb +done$`, "m");
  assert.match(await cluster.endisk("job", "list"), row);

  const blocks = join(cluster.folder, "usb/blocks");
  for (const pack of readdirSync(blocks)) rmSync(join(blocks, pack), { recursive: true });
  const damaged = await endisk("repository", "verify", "usb", "--json", ...data);
  assert.equal(damaged.code, 8, damaged.output);
  const shown = await endisk("job", "show", JSON.parse(damaged.output).id, ...data);
  assert.equal(shown.code, 8, shown.output);
  assert.match(shown.output, /These backups are DAMAGED:\n\n.*\n[0-9a-f]{8} +usb /);

  // Each job keeps its own result.
  assert.match(await cluster.endisk("job", "show", intact.id!), /read, and nothing is damaged/);
  assert.equal((await endisk("job", "show", "0".repeat(32), ...data)).code, 4);
});

test("`backup create` waits for a running backup, and then backs up the later writes", async () => {
  const name = "busy";
  await backUpNewVolume(name, "--rate", "1MiB");
  const noise = join(cluster.folder, "noise");
  writeFileSync(noise, randomBytes(4 * 2 ** 20));
  await qemuIo(cluster.url(1, name), `write -s ${noise} 0 4M`);
  await cluster.callApi("POST /v1/backups", { volumes: [name], repository: name });
  await qemuIo(cluster.url(1, name), "write -P 8 0 4k");
  await cluster.endisk("backup", "create", name, "--to", name);
  const { items } = await cluster.callApi("GET /v1/backups", { repository: name });
  assert.equal(new Set(items.map(({ digest }) => digest)).size, 3);
});
