import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo } from "../harness/run-tool-io.ts";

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

const problems = async () => (await cluster.status()).health.problems.map(({ code }) => code);

test("the recovery key that END has printed last brings all volumes back", async () => {
  await cluster.start();
  const first = cluster.lines.join("\n");
  const secret = { name: "secret", sizeBytes: 2 ** 20, copies: 1, encrypt: true };
  await cluster.callApi("POST /v1/volumes", secret);
  for (const name of ["plain", "secret"]) await qemuIo(cluster.url(1, name), "write -P 7 0 64k");
  assert.ok(!(await problems()).includes("recovery_key_unseen"));
  // A program that rotates the secret shows the new key to nobody.
  await cluster.endisk("secret", "rotate", "--json");
  assert.ok((await problems()).includes("recovery_key_unseen"));
  const rotated = await cluster.endisk("secret", "rotate");
  assert.ok(!(await problems()).includes("recovery_key_unseen"));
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
