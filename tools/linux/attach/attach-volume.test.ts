import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { realClock } from "../../../brick/platform/linux/platform-io.ts";
import { attachTokenText, parseAttachToken } from "../../../control/api/attach-protocol.ts";
import { attachingAt } from "../../../control/api/hosts/attaching.ts";
import { multipathConfig } from "../../../control/api/hosts/multipath-config.ts";
import { tokenSecret } from "../../../control/api/join-token.ts";
import { readBody } from "../../../control/api/read-body-io.ts";
import { StubNode } from "../../../control/api/testing/stub-node.ts";
import { uuid } from "../../../control/state/testing/test-cluster.ts";
import { exitCode } from "../../exit-codes.ts";
import { detachVolume, getAccess } from "./attach-volume-io.ts";
import { attachmentsFolder, readAttachment } from "./attachments-io.ts";
import { connectDisk } from "./connect-disk-io.ts";
import { namesAt } from "./host-machine-io.ts";
import { diskOf, withSettings } from "./iscsi-sessions-io.ts";

/** What passes between host and cluster. test/operators/attach.test.ts has the real initiator. */

const id = "c".repeat(16);

/** A cluster with the volumes db and web, a token for db, and a wire that a test can disturb. */
async function scene(t: TestContext) {
  const stub = new StubNode();
  const { cluster, node } = stub;
  for (const [at, name] of ["db", "web"].entries()) {
    cluster.ok({
      type: "createVolume",
      name,
      uuid: uuid(50 + at),
      sizeBytes: 2 ** 20,
      copies: 2,
      degradedWrites: true,
    });
  }
  cluster.ok({ type: "addAttachToken", id, uuid: uuid(50), lifeMs: 60_000 });
  const attaching = attachingAt({ node, random: randomBytes });
  const wire = { seen: "", change: (reply: string) => reply };
  const server = createServer(async (request, reply) => {
    const body = String(await readBody(request, 4096));
    const answer = JSON.stringify(await attaching(JSON.parse(body), "10.0.0.9"));
    wire.seen += body + answer;
    reply.end(wire.change(answer));
  }).listen(0, "127.0.0.1");
  t.after(() => void server.close());
  await once(server, "listening");
  const from = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
  const token = parseAttachToken(attachTokenText(node.secrets.current, id))!;
  const newHost = () => {
    const root = mkdtempSync(join(tmpdir(), "endisk-host-"));
    t.after(() => rmSync(root, { recursive: true }));
    mkdirSync(join(root, "etc"));
    writeFileSync(join(root, "etc/machine-id"), "1".repeat(32));
    const host = { root, run: async () => ({ exit: 0, stdout: "", stderr: "" }) };
    return { host, from, findCluster: () => [], getToken: async () => token, note: () => {} };
  };
  return { stub, cluster, wire, token, newHost, deps: newHost() };
}

const noToken = { getToken: () => assert.fail("a token was asked for") };

test("a token gives one host access, and neither it nor the secret crosses the network", async (t) => {
  const { stub, cluster, wire, token, deps, newHost } = await scene(t);
  const { initiator, secret, grant } = await getAccess(deps, "db");
  assert.deepEqual(Object.keys(cluster.state.volumes.db!.access), [initiator]);
  assert.equal(grant.wwn, cluster.state.volumes.db!.wwn);
  assert.equal(grant.portals.length, 3);
  for (const text of [secret, Buffer.from(secret).toString("hex"), token.secret.toString("hex")]) {
    assert.ok(!(wire.seen + JSON.stringify([cluster.state, stub.audited])).includes(text));
  }
  assert.equal(statSync(join(deps.host.root, attachmentsFolder, "db.json")).mode & 0o777, 0o600);
  assert.equal((await getAccess({ ...deps, ...noToken }, "db")).initiator, initiator);
  await assert.rejects(getAccess(newHost(), "db"), { exit: exitCode.refused, message: /was used/ });
});

test("a token takes a volume from no host that uses it at a loopback portal", async (t) => {
  const { stub, deps } = await scene(t);
  Object.assign(stub.node.platform, { clock: realClock });
  const [by, port] = [{ brick: 1, boot: 1 }, "iqn.2026-11.example:local,i,0x01"];
  const note = (is: "open" | "loggedOut") =>
    stub.cluster.ok({ type: "noteSessions", by, changes: [{ uuid: uuid(50), port, is }] });
  note("open");
  const refusal = { exit: exitCode.conflict, message: /is used by \S+:local .* log out/ };
  await assert.rejects(getAccess(deps, "db"), refusal);
  note("loggedOut");
  await getAccess(deps, "db");
});

test("--guest is remembered, and refused for a disk that the host may have activated", async (t) => {
  const [{ deps }, { deps: own }] = [await scene(t), await scene(t)];
  await getAccess({ ...deps, isGuest: true }, "db");
  assert.equal((await getAccess({ ...deps, isGuest: false }, "db")).isGuest, true);
  await getAccess(own, "db");
  await assert.rejects(getAccess({ ...own, isGuest: true }, "db"), /without --guest.*detach db/);
});

test("a guest's disk gets its udev rule before any other program runs", async (t) => {
  const { deps } = await scene(t);
  const record = await getAccess(deps, "db");
  const run = (program: string) =>
    assert.fail(`${program} ${namesAt(deps.host, "/run/udev/rules.d")}`);
  await assert.rejects(connectDisk({ ...deps.host, run }, diskOf(record, record.grant), "guest"), {
    message: `udevadm 59-endisk-${record.grant.wwn}.rules`,
  });
});

test("a brick that lags accepts the secret of a new host", async (t) => {
  const { stub, cluster, deps } = await scene(t);
  const older = cluster.state;
  await getAccess(deps, "db");
  stub.lagAt(older);
  await getAccess({ ...deps, ...noToken, note: assert.fail }, "db");
});

test("a wrong token, or one for another volume, is refused and leaves nothing behind", async (t) => {
  const { stub, deps } = await scene(t);
  for (const secret of [Buffer.alloc(32), tokenSecret(stub.node.secrets.current, id)]) {
    const wrong = { ...deps, getToken: async () => ({ id, secret }) };
    await assert.rejects(getAccess(wrong, "db"), { exit: exitCode.refused, message: /mistyped/ });
  }
  await assert.rejects(getAccess(deps, "web"), /the token is for volume db, not web/);
  for (const name of ["db", "web"]) assert.equal(readAttachment(deps.host, name), null);
  await getAccess(deps, "db");
});

test("a host whose answer was lost gets its access without another token", async (t) => {
  const { wire, deps } = await scene(t);
  wire.change = () => "";
  await assert.rejects(getAccess(deps, "db"), { exit: exitCode.unavailable });
  wire.change = (reply) => reply;
  await getAccess({ ...deps, ...noToken }, "db");
});

test("a host believes no answer that was recorded for another request", async (t) => {
  const { cluster, wire, deps } = await scene(t);
  const { initiator } = await getAccess(deps, "db");
  let recorded: string | undefined;
  wire.change = (reply) => (recorded ??= reply);
  await getAccess(deps, "db");
  cluster.ok({ type: "denyVolume", name: "db", initiator });
  const notes: string[] = [];
  await getAccess({ ...deps, note: (text) => notes.push(text) }, "db");
  assert.match(notes.join(), /is not this cluster/);
  wire.change = (reply) => reply;
  await assert.rejects(getAccess(deps, "db"), /was revoked.*run `endisk detach db` first/);
});

test("detach removes the host from the cluster, unless it runs on a copy of the host", async (t) => {
  const { cluster, deps, newHost } = await scene(t);
  const record = await getAccess(deps, "db");
  const copy = newHost();
  mkdirSync(join(copy.host.root, attachmentsFolder), { recursive: true });
  writeFileSync(
    join(copy.host.root, attachmentsFolder, "db.json"),
    JSON.stringify({ version: 1, ...record }),
  );
  writeFileSync(join(copy.host.root, "etc/machine-id"), "2".repeat(32));
  await assert.rejects(getAccess(copy, "db"), /is a copy/);
  assert.equal(await detachVolume(copy, "db", false), true);
  assert.deepEqual(Object.keys(cluster.state.volumes.db!.access), [record.initiator]);
  assert.equal(await detachVolume(deps, "db", false), true);
  assert.deepEqual([cluster.state.volumes.db!.access, cluster.state.initiators], [{}, {}]);
  assert.equal(await detachVolume(deps, "db", false), false);
});

test("detach says how to revoke the access if a forged refusal answers it", async (t) => {
  const { wire, deps } = await scene(t);
  const { initiator } = await getAccess(deps, "db");
  wire.change = () => JSON.stringify({ ok: false, fault: { code: "refused", message: "" } });
  const notes: string[] = [];
  await detachVolume({ ...deps, note: (text) => notes.push(text) }, "db", false);
  assert.ok(notes.join().includes(`endisk host remove ${initiator}`), notes.join());
});

test("a node record keeps no credentials or timeouts that were meant for another vendor", () => {
  const inherited = [
    "node.name = iqn.2026-11.endisk:db",
    "node.session.auth.password_in = theirs",
    "node.session.timeo.replacement_timeout = 120",
    "iface.initiatorname = iqn.theirs",
    "# END RECORD",
  ].join("\n");
  const disk = { target: "", wwn: "", portals: [], initiator: "iqn.host", secret: "ours" };
  const text = withSettings(inherited, disk);
  assert.doesNotMatch(text, /theirs|120/);
  assert.match(text, /^node\.name = .*password = ours\n# END RECORD\n$/s);
  assert.equal(withSettings(text.trim(), disk), text);
});

test("the guide shows the same multipath settings, without defaults", () => {
  const text = readFileSync(new URL("../../../docs/guides/hosts.md", import.meta.url), "utf8");
  assert.ok(text.includes(multipathConfig.trim()));
  assert.ok(!text.includes("defaults {"));
});
