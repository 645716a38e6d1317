import assert from "node:assert/strict";
import { test } from "node:test";
import { isRotating, secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { MiB } from "../../../brick/sizes.ts";
import { commandRows } from "../../../iscsi/scsi/command-table.ts";
import { hex } from "../../../iscsi/scsi/testing/commands.ts";
import { read10, testUnitReady } from "../../../iscsi/testing/initiator.ts";
import { volumeName as name, SimCluster } from "../sim-cluster.ts";
import {
  allow,
  connect,
  deny,
  nextHost,
  oldHost,
  openSession,
  textWrite,
} from "./testing/hosts.ts";

/** What a grant's own secret opens, and what a read-only grant forbids. */

const [secret, otherSecret] = ["the first secret", "the second secret"];
const authenticationFailure = 0x0201;

/** The same host has two volumes, each with another secret. */
async function withTwoGrants(): Promise<SimCluster> {
  const cluster = await SimCluster.start();
  await cluster.api("POST /v1/volumes", { name: "second", sizeBytes: MiB });
  await allow(cluster, oldHost, { secret });
  await allow(cluster, oldHost, { name: "second", secret: otherSecret });
  return cluster;
}

test("a grant's secret opens only its volume, and is demanded even if that is open to all", async () => {
  const cluster = await withTwoGrants();
  const hosts = "the host's secret";
  await cluster.api("POST /v1/hosts", { name: oldHost, chap: { secret: hosts } });
  await allow(cluster, "everyone", {});
  for (const wrong of [null, otherSecret, hosts]) {
    assert.equal(await connect(cluster, 1, oldHost).logIn(wrong), authenticationFailure);
  }
  await openSession(cluster, 1, oldHost, secret);
  await openSession(cluster, 1, oldHost, otherSecret, "second");
  assert.deepEqual(
    connect(cluster, 1, oldHost).connection.portalGroup.authority.targets({
      initiatorName: oldHost,
      isOwner: true,
    }),
    [],
  );
});

test("the failing logins of a fenced host do not delay those to its other volumes", async () => {
  const cluster = await withTwoGrants();
  await deny(cluster, oldHost);
  for (let count = 0; count < 10; count += 1) {
    assert.equal(await connect(cluster, 1, oldHost).logIn(secret), authenticationFailure);
  }
  const { clock } = cluster.world;
  for (const volume of ["second", "gone"]) {
    const startMs = clock.nowMs;
    await connect(cluster, 1, oldHost, volume).logIn(otherSecret);
    assert.ok(clock.nowMs - startMs < 100, volume);
  }
});

test("secrets of grants survive a rotation, and so do sessions", async () => {
  const cluster = await withTwoGrants();
  const session = await openSession(cluster, 1, oldHost, secret);
  await cluster.api("POST /v1/secret/rotate");
  const record = () => secretOf(cluster.state);
  await cluster.until(() => record().id !== "" && !isRotating(record()));
  await allow(cluster, oldHost, { secret });
  assert.equal(await session.run(testUnitReady), "good");
  await openSession(cluster, 2, oldHost, secret);
  await openSession(cluster, 2, oldHost, otherSecret, "second");
});

test("a session that lost its volume by a rename does not get it back under a later grant", async () => {
  const cluster = await SimCluster.start();
  const rename = (name: string, to: string) =>
    cluster.api("POST /v1/volumes/{name}/rename", { name, to, force: true });
  await allow(cluster, oldHost, { secret });
  const stale = await openSession(cluster, 1, oldHost, secret);
  await rename(name, "aside");
  await cluster.api("POST /v1/volumes/{name}/deny", { name: "aside", to: oldHost });
  await allow(cluster, oldHost, { name: "aside", secret: otherSecret });
  await rename("aside", name);
  await cluster.run(50);
  assert.ok(stale.isEnded, `it has ${stale.connection.session?.luns.size} units`);
});

test("an exclusive grant ends the sessions of a new volume, and a plain one keeps its host's", async () => {
  for (const exclusive of [true, false]) {
    const cluster = await SimCluster.start();
    const own = await openSession(cluster, 1, oldHost, null);
    const stranger = await openSession(cluster, 2, nextHost, null);
    await cluster.api("POST /v1/hosts", { name: oldHost });
    await allow(cluster, oldHost, { exclusive, force: true });
    await cluster.run(50);
    assert.deepEqual([own.isEnded, stranger.isEnded], [exclusive, true]);
  }
});

/** The parameter list of an EXTENDED COPY of block 0 to block 128, within one volume. */
function copyList(wwn: string): Buffer {
  const target = `e4000000 01030010 ${wwn} 00000000 00000200`;
  const segment = "02000018 0000 0000 0000 0001 0000000000000000 0000000000000080";
  return hex(`00180020 00000000 0000001c 00000000 ${target} ${segment}`);
}

test("a read-only host sees a protected disk, and can neither change it nor block others", async () => {
  const cluster = await SimCluster.start();
  await allow(cluster, oldHost, { secret, readOnly: true });
  await allow(cluster, nextHost, { secret: otherSecret });
  const reader = await openSession(cluster, 1, oldHost, secret);
  const writer = await openSession(cluster, 1, nextHost, otherSecret);
  assert.equal(await writer.run(...textWrite(0, "first")), "good");
  for (const [host, writeProtectBit] of [
    [reader, 0x80],
    [writer, 0],
  ] as const) {
    assert.equal(await host.run(hex("1a 00 3f 00 ff 00")), "good");
    assert.equal(host.answer!.data[2]! & 0x80, writeProtectBit);
  }
  const changes = /WRITE|UNMAP|SANITIZE|MODE SELECT|RESERVE\(6\)|RESERVE OUT/;
  for (const row of commandRows.filter(({ encryptedOnly }) => !encryptedOnly)) {
    const cdb = Buffer.from([row.opcode, row.serviceAction ?? 0]);
    // A CDB of zeros is harmless, except that it is a READ(6) of 256 blocks.
    if (row.name === "READ(6)") continue;
    const outcome = await reader.run(cdb, row.dataOutBytes && Buffer.alloc(512));
    assert.equal(outcome === "7/27/00", changes.test(row.name), `${row.name}: ${outcome}`);
  }
  const list = copyList(cluster.state.volumes[name]!.wwn);
  const copy = hex("83 00 0000000000000000 0000004c 0000");
  assert.equal(await reader.run(copy, list), "a/27/00");
  assert.equal(await reader.run(read10(0, 1)), "good");
  assert.equal(await cluster.disk.readText(1, 1), "");
  assert.equal(await writer.run(copy, list), "good");

  // LOGICAL UNIT RESET and TARGET COLD RESET would end the writer's RESERVE(6) and its session.
  assert.equal(await writer.run(hex("16 00 00 00 00 00")), "good");
  for (const code of [5, 7]) assert.equal(await reader.manage(code), 0);
  assert.equal(await writer.run(testUnitReady), "good");
});
