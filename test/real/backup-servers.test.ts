import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { endProcess } from "../harness/end-process-io.ts";
import { runEndisk } from "../harness/endisk-io.ts";
import { openBackupServerProcess } from "../harness/open-backup-server-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo } from "../harness/run-tool-io.ts";

/**
 * A cluster backs a volume up to four backup servers. Then the cluster and two servers are lost.
 */

const cluster = new RealCluster({ bricks: 1, volumes: ["disk0:64MiB"] });
const at = (name: string) => join(cluster.folder, name);
const servers: ChildProcess[] = [];

before(async () => {
  const names = ["lab1", "lab2", "lab3", "lab4"];
  const opened = await Promise.all(names.map((name) => openBackupServerProcess(name, at(name))));
  servers.push(...opened.map(({ process }) => process));
  const accessTokens = opened.map(({ accessToken }) => accessToken);
  writeFileSync(at("tokens.txt"), accessTokens.join(""), { mode: 0o600 });
  await cluster.start();
});
after(async () => {
  await Promise.all(servers.map((server) => endProcess(server, "SIGTERM")));
  await cluster.dispose();
});

test("a volume is restored after the cluster and two of four backup servers are lost", async () => {
  await qemuIo(cluster.url(1), "write -P 7 1M 3M", "write -P 9 40M 1M");
  const place = ["--access-tokens", at("tokens.txt"), "--recovery-file", at("recovery.txt")];
  await cluster.endisk("repository", "create", "offsite", ...place);
  await cluster.endisk("repository", "test", "offsite");
  const backedUp = await cluster.endisk("backup", "create", "disk0", "--to", "offsite");
  const [digest] = /\b[0-9a-f]{64}\b/.exec(backedUp)!;
  for (const name of ["lab1", "lab4"]) assert.ok(existsSync(at(`${name}/objects/repository.json`)));

  await cluster.killAll([1]);
  await Promise.all(servers.slice(0, 2).map((server) => endProcess(server, "SIGKILL")));
  const recoveryFile = ["--recovery-file", at("recovery.txt")];
  const restore = ["backup", "restore", digest, ...recoveryFile, "--to", at("disk0.img")];
  const restored = await runEndisk(restore);
  assert.equal(restored.code, 0, restored.output);
  await qemuIo(at("disk0.img"), "read -P 7 1M 3M", "read -P 9 40M 1M", "read -P 0 4M 36M");
});
