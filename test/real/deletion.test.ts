import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { DeletedVolume } from "../../control/api/resources/cluster-resources.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { type CommandResult, Initiator, transferCdb } from "../harness/load/initiator-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";

/** Deletes, undeletes, destroys and renames volumes on the command line while hosts use them. */

const host = "iqn.2026-11.example:host";
const reader = "iqn.2026-11.example:reader";
const isid = 7;
const blockBytes = 4096;
const cluster = new RealCluster({ bricks: 2, volumes: ["db:64MiB"] });

before(() => cluster.start());
after(() => cluster.dispose());

/** Runs the command, checks its exit code and returns its output. */
async function endisk(exit: number, ...args: string[]): Promise<string> {
  const { code, output } = await cluster.tryEndisk(...args);
  assert.equal(code, exit, `${args.join(" ")}: ${output}`);
  return output;
}

async function deletedVolumes(): Promise<DeletedVolume[]> {
  return JSON.parse(await endisk(0, "volume", "list", "--deleted", "--json")).items;
}

function login(brick: number, volume: string, as = isid, initiator = host): Promise<Initiator> {
  const [address, port] = cluster.portal(brick).split(":");
  return Initiator.connect({
    host: address!,
    port: Number(port),
    target: targetOf(volume),
    initiator,
    isid: as,
    isStubborn: true,
  });
}

/** Reads or writes the first block, and retries after unit attentions. */
async function command(initiator: Initiator, write: Buffer | null): Promise<CommandResult> {
  const cdb = transferCdb(write === null ? "read" : "write", 0, blockBytes);
  const transfer = write === null ? { readBytes: blockBytes } : { write };
  for (let tries = 0; ; tries += 1) {
    const result = await initiator.command(cdb, transfer);
    if (!result.sense.startsWith("6/") || tries === 5) return result;
  }
}

async function contentOf(volume: string): Promise<Buffer> {
  const initiator = await login(2, volume, 99, reader);
  const { status, data } = await command(initiator, null);
  await initiator.logout();
  assert.equal(status, 0);
  return data;
}

const written = Buffer.alloc(blockBytes, "kept");

test("deleting a volume in use needs --force; its host cannot reach a namesake later", async () => {
  const session = await login(1, "db");
  assert.equal((await command(session, written)).status, 0);
  const refusal = await endisk(5, "volume", "delete", "db");
  assert.match(
    refusal,
    /cannot delete volume db: it is used by iqn.2026-11.example:host \(1 session\)/,
  );
  const shrinking = ["volume", "resize", "db", "--size", "32MiB", "--shrink"];
  assert.match(await endisk(5, ...shrinking), /cannot shrink volume db: it is used by iqn.*:host/);
  assert.equal((await command(session, written)).status, 0, "it is still there");

  assert.match(await endisk(0, "volume", "delete", "db", "--force"), /`endisk volume undelete db`/);
  assert.equal((await command(session, written)).sense, "5/25/00");
  await endisk(0, "volume", "create", "db", "--size", "64MiB");
  assert.equal((await command(session, written)).sense, "5/25/00");
  session.destroy();
  await assert.rejects(login(1, "db"), /status 0x0204/, "the host looks for the old volume");
  await assert.rejects(login(2, "db"), /status 0x0204/, "at whichever portal");
  await assert.rejects(login(1, "db", isid + 1), /status 0x0204/, "with a new ISID, as QEMU does");
  assert.ok((await contentOf("db")).equals(Buffer.alloc(blockBytes)), "the new volume is empty");
});

test("a deleted volume is restored with its data, under another name if its own is taken", async () => {
  assert.match(await endisk(0, "status"), /deleted 4KiB of the used space is in 1 deleted volume/);
  const listed = (await deletedVolumes())[0]!;
  assert.equal(listed.name, "db");
  assert.equal(Date.parse(listed.restorableUntil) - Date.parse(listed.deletedAt), 24 * 3_600_000);
  assert.match(await endisk(5, "volume", "undelete", "db"), /give a new one with --as/);
  await endisk(0, "volume", "undelete", "db", "--as", "db-old");
  assert.ok((await contentOf("db-old")).equals(written));
  assert.equal(await endisk(0, "volume", "list", "--deleted"), "no deleted volumes\n");
  await endisk(4, "volume", "undelete", "db");
});

test("an open session works again after its volume is deleted and undeleted", async () => {
  const session = await login(1, "db-old");
  await endisk(0, "volume", "delete", "db-old", "--force");
  await endisk(0, "volume", "undelete", "db-old");
  const read = await command(session, null);
  assert.ok(read.data.equals(written), read.sense);
  // The deletion has asked it to log out, and a host that obeys that logs in again.
  await session.logout();
  assert.match(await endisk(5, "volume", "delete", "db-old"), /has been away since/);
  await endisk(0, "volume", "forget-host", "db-old", host);
});

test("a destroyed volume cannot be restored, and an ambiguous name destroys nothing", async () => {
  await endisk(0, "volume", "delete", "db-old");
  assert.match(await endisk(4, "volume", "delete", "db-old"), /is already deleted/);
  await endisk(0, "volume", "create", "db-old", "--size", "64MiB");
  await endisk(0, "volume", "delete", "db-old");
  const several = await endisk(5, "volume", "destroy", "db-old");
  assert.match(several, /2 deleted volumes are called db-old, so give the id of one/);
  for (const { uuid } of await deletedVolumes()) {
    assert.match(await endisk(0, "volume", "destroy", uuid), /is destroyed/);
  }
  await endisk(4, "volume", "undelete", "db-old");
  await endisk(0, "volume", "delete", "db", "--now");
  await endisk(4, "volume", "undelete", "db");
});

test("a command that ends a protection prints a warning", async () => {
  await endisk(0, "volume", "create", "logs", "--size", "64MiB");
  await endisk(0, "volume", "journal", "logs", "--window", "1h");
  const said = await endisk(0, "volume", "journal", "logs", "--off");
  assert.match(said, /^endisk: warning: volume logs no longer has a journal$/m);
});

test("a renamed volume keeps its WWN and LUN; its host cannot reach a later namesake", async () => {
  const made = JSON.parse(await endisk(0, "volume", "create", "app", "--size", "64MiB", "--json"));
  await endisk(0, "volume", "create", "app-new", "--size", "64MiB");
  await endisk(0, "host", "add", host, "--no-auth");
  await endisk(0, "volume", "allow", "app", host);
  await endisk(0, "volume", "allow", "app-new", host, "--lun", "0");
  const session = await login(1, "app");
  // Open a second session through the multi-LUN target, where renaming must not change LUNs.
  const { commonTarget } = await cluster.status();
  const common = await login(2, commonTarget.split(":")[1]!);
  assert.equal((await command(session, written)).status, 0);
  assert.match(await endisk(5, "volume", "rename", "app", "app-old"), /it is used by iqn.*:host/);

  const renaming = ["volume", "rename", "app", "app-old", "--force", "--json"];
  const renamed = JSON.parse(await endisk(0, ...renaming));
  assert.deepEqual([renamed.wwn, renamed.target], [made.wwn, targetOf("app-old")]);
  await endisk(0, "volume", "rename", "app-new", "app", "--force");
  assert.equal((await command(session, written)).sense, "5/25/00");
  session.destroy();
  await assert.rejects(login(1, "app"), /status 0x0204/, "the host looks for the old volume");
  assert.equal((await command(common, null)).status, 0, "a LUN of the common target stays");
  await common.logout();
  await endisk(0, "host", "add", reader, "--no-auth");
  for (const name of ["app", "app-old"]) await endisk(0, "volume", "allow", name, reader);
  assert.ok((await contentOf("app-old")).equals(written));
  assert.ok((await contentOf("app")).equals(Buffer.alloc(blockBytes)));
});

test("--dry-run shows what would go, and at a terminal the command asks about it", async () => {
  await endisk(0, "volume", "create", "asked", "--size", "16MiB");
  const remove = ["volume", "delete", "asked", "--now"];
  const loss = /^If this is carried out:\s+- volume asked \(16MiB\) is destroyed for good/m;
  const deletions = async () =>
    (await cluster.callApi("GET /v1/audit")).items.filter(({ action }) => /delete$/.test(action));
  const recorded = await deletions();
  assert.match(await endisk(0, ...remove, "--dry-run"), loss);
  assert.equal(JSON.parse(await endisk(0, ...remove, "--dry-run", "--json")).losses.length, 1);
  await endisk(4, "volume", "delete", "absent", "--dry-run");
  const atTerminal = (answer: string, ...more: string[]) => {
    const line = [endiskPath, ...remove, ...more, "--data", cluster.data]
      .map((it) => `'${it}'`)
      .join(" ");
    return runTool("sh", ["-c", 'echo "$0" | script -qec "$1" /dev/null', answer, line]);
  };
  const declined = await atTerminal("n");
  assert.match(declined.output, loss);
  assert.equal(declined.code, 1);
  assert.deepEqual(await deletions(), recorded);
  await endisk(0, "volume", "show", "asked");
  assert.equal((await atTerminal("y")).code, 0);
  await endisk(0, "volume", "create", "asked", "--size", "16MiB");
  assert.equal((await atTerminal("n", "--yes")).code, 0);
  await endisk(4, "volume", "show", "asked");
});
