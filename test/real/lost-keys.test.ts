import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo, runTool } from "../harness/run-tool-io.ts";

/**
 * The only machine of a cluster is reinstalled, so no other brick can help. The second test goes on
 * where the first one ended.
 */

const cluster = new RealCluster({ bricks: 1, capacity: "256MiB", volumes: ["plain:1MiB"] });
after(() => cluster.dispose());

async function reinstall(): Promise<void> {
  await cluster.stop();
  rmSync(join(cluster.folder, "state"), { recursive: true });
}

function withKeyIn(text: string) {
  const file = join(cluster.folder, "recovery.key");
  writeFileSync(file, text, { mode: 0o600 });
  return { upArgs: ["--recovery-key-file", file] };
}

async function isKeyUnseen(): Promise<boolean> {
  const { problems } = (await cluster.status()).health;
  return problems.some(({ code }) => code === "recovery_key_unseen");
}

async function rotateAtTerminal(): Promise<string> {
  const command = `'${endiskPath}' secret rotate --yes --data '${cluster.data}'`;
  return (await runTool("script", ["-qec", command, "/dev/null"])).output;
}

test("the recovery key that END has shown last brings all volumes back", async () => {
  await cluster.start();
  assert.doesNotMatch(cluster.lines.join("\n"), /endisk-recovery-/);
  assert.equal(await isKeyUnseen(), false);
  const secret = { name: "secret", sizeBytes: 2 ** 20, copies: 1, encrypt: true };
  await cluster.callApi("POST /v1/volumes", secret);
  for (const name of ["plain", "secret"]) await qemuIo(cluster.url(1, name), "write -P 7 0 64k");
  assert.equal(await isKeyUnseen(), true);
  const first = await cluster.endisk("secret", "recovery-key");
  assert.equal(await isKeyUnseen(), false);
  assert.doesNotMatch(await cluster.endisk("secret", "rotate"), /endisk-recovery-/);
  assert.equal(await isKeyUnseen(), true);
  const rotated = await rotateAtTerminal();
  assert.equal(await isKeyUnseen(), false, rotated);
  await reinstall();
  await assert.rejects(cluster.start(withKeyIn(first)), /the recovery key does not open/);
  await cluster.start(withKeyIn(rotated));
  await qemuIo(cluster.url(1, "secret"), "read -P 7 0 64k");
});

test("without any key, a new secret brings back the volumes that are not encrypted", async () => {
  await reinstall();
  const at = (name: string) => join(cluster.brickFolder(1), name);
  for (const name of ["cluster.secret", "keys.sealed", "store/keys"]) {
    renameSync(at(name), at(`${name}.old`));
  }
  writeFileSync(at("cluster.secret"), randomBytes(32).toString("hex"), { mode: 0o600 });
  await cluster.start();
  await cluster.endisk("secret", "rotate");
  await qemuIo(cluster.url(1, "plain"), "read -P 7 0 64k");
  await cluster.endisk("host", "add", "iqn.2026-11.test:host", "--generate");
});
