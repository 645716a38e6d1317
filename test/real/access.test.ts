import assert from "node:assert/strict";
import { chmodSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { runClient, runEndisk } from "../harness/endisk-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";
import { waitFor } from "../harness/wait-io.ts";

/**
 * Tests access control with libiscsi's tools, at a portal that is not bound to loopback. Also
 * checks that no CHAP secret leaks into files, logs or output.
 */

const cluster = new RealCluster({
  bricks: 2,
  capacity: "256MiB",
  portalHost: "0.0.0.0",
  volumes: ["disk0:1GiB", "disk1:1GiB"],
});
const host = "iqn.2026-11.test:host";
const other = "iqn.2026-11.test:other";
/** Distinctive strings, so that a search finds them only if they have leaked. */
const secrets = { host: "Zq7-host-secret", other: "Zq7-other-secret", target: "Zq7-its-own-one" };
/** The output of every command, which is searched for secrets at the end. */
const printed: string[] = [];

before(() => cluster.start());
after(() => cluster.dispose());

async function endisk(args: readonly string[], input?: string) {
  const given = [...args, "--data", cluster.data];
  const result = await (input === undefined ? runClient(given) : runEndisk(given, { input }));
  printed.push(result.output);
  return result;
}

async function done(args: readonly string[], input?: string): Promise<string> {
  const { code, output } = await endisk(args, input);
  assert.equal(code, 0, `${args.join(" ")}: ${output}`);
  return output;
}

interface Login {
  readonly name?: string;
  readonly secret?: string;
  readonly volume?: string;
  readonly lun?: number;
  readonly brick?: number;
  /** The target's secret, for mutual CHAP. */
  readonly target?: string;
}

/** Whether libiscsi, which uses CHAP with MD5, can log in and send an INQUIRY. */
async function canLogIn(login: Login): Promise<boolean> {
  const { name, secret, volume, lun, brick } = login;
  const account = secret === undefined ? "" : `user%${secret}@`;
  const mutual = login.target === undefined ? "" : mutualPart(login.target);
  const path = `${targetOf(volume ?? "disk0")}/${lun ?? 0}${mutual}`;
  const url = `iscsi://${account}${cluster.portal(brick ?? 1)}/${path}`;
  const { code, output } = await runTool("iscsi-inq", ["-i", name ?? host, url]);
  if (code === 0) {
    assert.match(output, /Vendor:END/);
    return true;
  }
  assert.match(output, /[Ll]ogin|Failed to/, output);
  return false;
}

function mutualPart(secret: string): string {
  return `?target_user=disks&target_password=${secret}`;
}

function secretFile(name: string, secret: string, mode = 0o600): string {
  const path = join(cluster.folder, name);
  writeFileSync(path, `${secret}\n`);
  chmodSync(path, mode);
  return path;
}

/** Credentials for libiscsi 1.19, which supports only MD5. */
const md5 = ["--chap-user", "user", "--weakest", "md5"];

test("a portal that is not on loopback admits no host until one is allowed", async () => {
  assert.equal(await canLogIn({}), false);
  const { output } = await runTool("iscsi-ls", ["-i", host, `iscsi://${cluster.portal(1)}`]);
  assert.doesNotMatch(output, /Target:/);
});

test("a CHAP secret must be long enough, and its file must be private", async () => {
  const open = secretFile("open", secrets.host, 0o644);
  const refused = await endisk(["host", "add", host, "--secret-file", open]);
  assert.equal(refused.code, 6, refused.output);
  assert.match(refused.output, /others can read it; run chmod 600/);
  const short = await endisk(["host", "add", host, "--secret-file", "-"], "eleven-byte");
  assert.equal(short.code, 2);
  assert.match(short.output, /the secret has 11 bytes; it must have 12 to 128/);
  const bare = await endisk(["host", "add", host]);
  assert.equal(bare.code, 2, bare.output);
});

test("one-way CHAP admits only the right host and secret, at every portal", async () => {
  const file = secretFile("host", secrets.host);
  await done(["host", "add", host, ...md5, "--secret-file", file]);
  assert.equal(await canLogIn({ secret: secrets.host }), false, "known, but not allowed");
  await done(["volume", "allow", "disk0", host]);
  assert.equal(await canLogIn({ secret: secrets.host }), true);
  assert.equal(await canLogIn({ secret: secrets.host, brick: 2 }), true);
  assert.equal(await canLogIn({ secret: "Zq7-not-the-one" }), false);
  assert.equal(await canLogIn({}), false);
  assert.equal(await canLogIn({ name: other, secret: secrets.host }), false);
  assert.equal(await canLogIn({ volume: "disk1", secret: secrets.host }), false);
});

test("in the target that all hosts share, each host sees only its own LUNs", async () => {
  const status = await cluster.status();
  const common = status.commonTarget.slice(targetOf("").length);
  await done(["host", "add", other, ...md5, "--secret-file", "-"], secrets.other);
  await done(["volume", "allow", "disk1", other, "--lun", "3"]);
  const login = { name: other, secret: secrets.other, volume: common };
  assert.equal(await canLogIn({ ...login, lun: 3 }), true);
  assert.equal(await canLogIn({ secret: secrets.host, volume: common, lun: 3 }), false);
  const portal = `iscsi://user%${secrets.other}@${cluster.portal(1)}`;
  const { output } = await runTool("iscsi-ls", ["-i", other, portal]);
  assert.match(output, new RegExp(`Target:${status.commonTarget} `));
  assert.doesNotMatch(output, new RegExp(targetOf("disk1")));
  assert.doesNotMatch(output, new RegExp(targetOf("disk0")));
});

test("a host that offers only MD5 is refused if its account requires SHA-256", async () => {
  await done(
    ["host", "add", other, "--replace", "--chap-user", "user", "--secret-file", "-"],
    secrets.other,
  );
  assert.equal(await canLogIn({ name: other, secret: secrets.other, volume: "disk1" }), false);
});

test("a secret cannot be shared by two hosts, or by a host and the target", async () => {
  const twice = await endisk(
    ["host", "add", other, "--replace", "--secret-file", "-"],
    secrets.host,
  );
  assert.equal(twice.code, 2, twice.output);
  assert.match(twice.output, /host iqn.2026-11.test:host has the same secret/);
  const known = await endisk(["host", "add", other, "--secret-file", "-"], secrets.other);
  assert.equal(known.code, 5, known.output);
  assert.match(known.output, /would lose its secret; use --replace to confirm/);
  const file = secretFile("same", secrets.other);
  const mutual = ["--mutual-user", "disks", "--mutual-secret-file", file];
  const both = await endisk(
    ["host", "add", other, "--replace", "--secret-file", "-", ...mutual],
    secrets.other,
  );
  assert.equal(both.code, 2, both.output);
  assert.match(both.output, /own secret; give it another/);
  const own = secretFile("target", secrets.target);
  const right = ["--mutual-user", "disks", "--mutual-secret-file", own];
  await done(
    ["host", "add", other, "--replace", ...md5, ...right, "--secret-file", "-"],
    secrets.other,
  );
});

test("with mutual CHAP, the target authenticates itself if the host requests it", async () => {
  const login = { name: other, secret: secrets.other, volume: "disk1" };
  assert.equal(await canLogIn({ ...login, target: secrets.target }), true);
  assert.equal(await canLogIn({ ...login, target: "Zq7-someone-else" }), false);
  assert.equal(await canLogIn(login), true, "mutual CHAP is optional for the host");
});

test("a generated secret allows a login, and `host show` does not reveal it", async () => {
  const name = "iqn.2026-11.test:generated";
  const made = JSON.parse(await done(["host", "add", name, ...md5, "--generate", "--json"]));
  printed.pop();
  assert.match(made.secret, /^[A-Za-z0-9_-]{16}$/);
  await done(["volume", "allow", "disk1", name]);
  assert.equal(await canLogIn({ name, secret: made.secret, volume: "disk1" }), true);
  const { connected: _, ...shown } = JSON.parse(await done(["host", "show", name, "--json"]));
  assert.deepEqual(shown, { name, chapUser: "user", weakest: "md5", volumes: [{ name: "disk1" }] });
});

test("discovery requires its own CHAP credentials, if any are configured", async () => {
  const found = async (account: string) => {
    const portal = `iscsi://${account}${cluster.portal(1)}`;
    const { output } = await runTool("iscsi-ls", ["-i", host, portal]);
    return output.includes(targetOf("disk0"));
  };
  await done(["discovery", "chap", "set", ...md5, "--secret-file", "-"], "Zq7-for-discovery");
  assert.equal(await found("user%Zq7-for-discovery@"), true);
  assert.equal(await found(`user%${secrets.host}@`), false);
  await done(["discovery", "chap", "clear"]);
  assert.equal(await found(`user%${secrets.host}@`), true);
  assert.equal(await found("user%Zq7-for-discovery@"), false);
});

test("a denied host cannot log in, and any host can log in to an open volume", async () => {
  const early = await endisk(["host", "remove", host]);
  assert.equal(early.code, 5, early.output);
  await done(["volume", "deny", "disk0", host, "--force"]);
  await done(["host", "remove", host]);
  assert.equal(await canLogIn({ secret: secrets.host }), false);
  await done(["volume", "allow", "disk0", "--no-auth"]);
  assert.equal(await canLogIn({}), true);
  assert.equal(await canLogIn({ name: "iqn.2026-11.test:anyone" }), true);
  await done(["volume", "deny", "disk0", "--no-auth", "--force"]);
  assert.equal(await canLogIn({}), false);
});

test("no secret appears in files, logs, command lines, metrics or output", async () => {
  await done(["status"]);
  await done(["status", "--json"]);
  await done(["volume", "show", "disk1"]);
  await done(["host", "list"]);
  await done(["host", "list", "--json"]);
  const places = new Map<string, string>();
  for (const path of filesUnder(cluster.data)) places.set(path, readFileSync(path, "latin1"));
  assert.ok(places.size > 20, `${places.size} files were read`);
  places.set("the log", cluster.lines.join("\n"));
  places.set("what commands printed", printed.join("\n"));
  for (const brick of [1, 2]) {
    const metrics = await (await fetch(`http://${cluster.api(brick)}/metrics`)).text();
    const health = await (await fetch(`http://${cluster.api(brick)}/health`)).text();
    places.set(`metrics of brick ${brick}`, metrics + health);
    for (const part of ["cmdline", "environ"]) {
      const path = `/proc/${cluster.pid(brick)}/${part}`;
      places.set(path, readFileSync(path, "latin1"));
    }
  }
  // The search must cover the Raft log, which stores the hosts' credentials.
  const raft = [...places].filter(([place]) => place.includes("/raft/"));
  assert.ok(raft.some(([, text]) => text.includes("setInitiator") && text.includes(other)));
  const hits: string[] = [];
  for (const [place, text] of places) {
    for (const secret of [...Object.values(secrets), "Zq7-for-discovery"]) {
      if (formsOf(secret).some((form) => text.includes(form))) hits.push(`${secret} in ${place}`);
    }
  }
  assert.deepEqual(hits, []);
});

test("the command line of a running `host add` does not contain the secret", async () => {
  const file = secretFile("host-again", secrets.host);
  const args = ["host", "add", host, "--replace", ...md5, "--secret-file", file];
  // Frozen bricks keep the command running until its command line has been read.
  for (const brick of [1, 2]) cluster.signal(brick, "SIGSTOP");
  const running = runEndisk([...args, "--data", cluster.data]);
  await waitFor("the command", () => {
    const lines = commandLines().join("\n");
    assert.equal(lines.includes(secrets.host), false);
    return lines.includes(`endisk.js\0host\0add\0${host}`);
  }).finally(() => {
    for (const brick of [1, 2]) cluster.signal(brick, "SIGCONT");
  });
  assert.equal((await running).code, 0);
});

/** The secret as plain text, hex and base64. */
function formsOf(secret: string): string[] {
  const bytes = Buffer.from(secret);
  return [secret, bytes.toString("hex"), bytes.toString("base64").replace(/=+$/, "")];
}

function* filesUnder(folder: string): Generator<string> {
  for (const name of readdirSync(folder, { recursive: true, encoding: "utf8" })) {
    const path = join(folder, name);
    const stat = statSync(path, { throwIfNoEntry: false });
    if (stat?.isFile() && stat.size > 0) yield path;
  }
}

function commandLines(): string[] {
  const processes = readdirSync("/proc").filter((name) => /^\d+$/.test(name));
  return processes.flatMap((pid) => {
    try {
      return [readFileSync(`/proc/${pid}/cmdline`, "latin1")];
    } catch {
      // The process has exited since the directory was read.
      return [];
    }
  });
}
