import assert from "node:assert/strict";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { leaveCluster, showGrant } from "../../control/api/client/attach-client-io.ts";
import { loginWithChap } from "../exchanges/chap-login.ts";
import { ScriptedInitiator } from "../exchanges/scripted-initiator.ts";
import { logIn } from "../exchanges/two-portals.ts";
import { transferCdb } from "../harness/load/initiator-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

/** Grants with secrets of their own on real bricks, given and revoked with the command line. */

const cluster = new RealCluster({ bricks: 3, volumes: ["disk0:1GiB"] });
const [oldHost, nextHost] = ["iqn.2026-11.endisk.host:old", "iqn.2026-11.endisk.host:next"];
const secrets = { old: "Zq7-old-secret", next: "Zq7-next-secret", again: "Zq7-again-secret" };
const initiators: ScriptedInitiator[] = [];

before(() => cluster.start());
after(() => {
  for (const { wire } of initiators) wire.destroy();
  return cluster.dispose();
});

function secretOption(secret: string): string[] {
  const path = join(cluster.folder, "secret");
  writeFileSync(path, secret, { mode: 0o600 });
  return ["--secret-file", path];
}

function allow(host: string, secret: string, ...options: string[]): Promise<string> {
  return cluster.endisk("volume", "allow", "disk0", host, ...secretOption(secret), ...options);
}

async function connect(brick: number, user: string, secret: string) {
  const [host, port] = cluster.portal(brick).split(":");
  const isid = `8000000000${10 + initiators.length}`;
  const initiator = new ScriptedInitiator({ host: host!, port: Number(port), isid });
  initiators.push(initiator);
  const names = [
    ["InitiatorName", user],
    ["TargetName", targetOf("disk0")],
  ] as const;
  const { status } = await loginWithChap(initiator, { names, user, secret, algorithms: "7" });
  if (status === 0) {
    assert.equal(await logIn(initiator, []), 0);
    await initiator.command({ cdb: Buffer.alloc(6) });
  }
  return { initiator, status };
}

const write = (fill: string) => ({
  cdb: transferCdb("write", 0, 512),
  out: Buffer.alloc(512, fill),
});
const read = { cdb: transferCdb("read", 0, 512), readBytes: 512 };

test("a write in a frozen brick does not land after a deny, though its host is allowed again", async () => {
  await allow(oldHost, secrets.old, "--exclusive");
  await assert.rejects(allow(nextHost, secrets.next), /has exclusive access/);
  // Brick 3 is the volume's gateway, because the first login is there.
  const old = (await connect(3, oldHost, secrets.old)).initiator;
  assert.equal((await old.command(write("a"))).status, 0);
  cluster.signal(3, "SIGSTOP");
  const queued = old.command(write("b")).catch(() => null);
  try {
    await cluster.endisk("volume", "deny", "disk0", oldHost, "--force");
    await allow(nextHost, secrets.next, "--exclusive");
    const next = (await connect(1, nextHost, secrets.next)).initiator;
    assert.equal((await next.command(write("c"))).status, 0);
    await assert.rejects(cluster.endisk("volume", "deny", "disk0", nextHost), /is used by/);
    await cluster.endisk("volume", "deny", "disk0", nextHost, "--force");
    await allow(oldHost, secrets.again, "--read-only", "--note", "second try");
  } finally {
    cluster.signal(3, "SIGCONT");
  }
  assert.notEqual((await queued)?.status, 0);
  await old.wire.closed();
  await cluster.waitHealthy(3);
  assert.equal((await connect(1, oldHost, secrets.old)).status, 0x0201);
  const reader = (await connect(1, oldHost, secrets.again)).initiator;
  assert.equal((await reader.command(write("d"))).sense, "7/27/00");
  assert.deepEqual((await reader.command(read)).data, Buffer.alloc(512, "c"));
});

test("a grant's secret shows its host the portals; a host record of that name can do nothing", async () => {
  const { uuid } = JSON.parse(await cluster.endisk("volume", "show", "disk0", "--json"));
  const addresses = [cluster.api(2)];
  const show = (secret: string, volume = uuid) =>
    showGrant(addresses, { initiator: oldHost, secret }, volume);
  const namesake = { initiator: oldHost, secret: "Zq7-namesake-secret" };
  await cluster.endisk("host", "add", oldHost, ...secretOption(namesake.secret));
  const refused = [show(secrets.old), show(namesake.secret), show(namesake.secret, "disk0")];
  for (const reply of await Promise.all(refused)) assert.equal(reply.ok, false);
  assert.equal((await leaveCluster(addresses, { ...namesake, secret: secrets.again })).ok, false);
  assert.equal((await leaveCluster(addresses, namesake)).ok, true);
  const shown = await show(secrets.again);
  assert.ok(shown.ok);
  assert.equal(shown.value.target, targetOf("disk0"));
  assert.deepEqual(
    shown.value.portals.map(({ portalAddress }) => portalAddress),
    [1, 2, 3].map((brick) => cluster.portal(brick)),
  );
});

test("the command line shows the terms of a grant, and nothing shows its secret", async () => {
  const commands = [["volume", "show", "disk0"], ["host", "list"], ["audit"], ["events"]];
  const texts = await Promise.all(commands.map((args) => cluster.endisk(...args)));
  assert.match(texts[0]!, /host:old +- +read-only, own secret +second try/);
  assert.match(texts[1]!, /host:old .* disk0 \(read-only, own secret\)/);
  assert.match(texts[2]!, /allow.*host:old/);
  const files = globSync("**/{raft,audit}/*", { cwd: cluster.data });
  const stored = files.map((file) => readFileSync(join(cluster.data, file), "latin1")).join();
  assert.match(stored, /allowVolume/);
  assert.doesNotMatch([...texts, ...cluster.lines, stored].join(), /Zq7/);
});
