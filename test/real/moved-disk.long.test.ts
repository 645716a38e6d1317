import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { secretFolderOf } from "../../control/api/api-secret-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo } from "../harness/run-tool-io.ts";

const machineOf: Record<number, string> = { 1: "a", 2: "b", 3: "c" };
const cluster: RealCluster = new RealCluster({
  capacity: "256MiB",
  volumes: [],
  machines: {
    host: () => "127.0.0.1",
    command: (number) => ["env", `ENDISK_KEYS=${join(cluster.folder, machineOf[number]!)}`],
  },
});
after(() => cluster.dispose());

test("a disk that has moved to another machine serves again by the recovery key", async () => {
  await cluster.startSeparately();
  const volume = { name: "secret", sizeBytes: 2 ** 20, copies: 3, encrypt: true };
  await cluster.callApi("POST /v1/volumes", volume);
  await qemuIo(cluster.url(1, "secret"), "write -P 7 0 64k");
  const keyFile = join(cluster.folder, "recovery.key");
  writeFileSync(keyFile, await cluster.endisk("secret", "recovery-key"), { mode: 0o600 });
  cluster.kill(3);
  await cluster.waitGone(3);

  rmSync(secretFolderOf(cluster.brickFolder(3)), { recursive: true });
  machineOf[3] = "new";
  cluster.restartBrick(3);
  await cluster.waitFor("the refusal", () =>
    cluster.lines.some((line) => /lacks the keys/.test(line)),
  );
  await cluster.waitGone(3);
  cluster.restartBrick(3, ["--recovery-key-file", keyFile]);
  await cluster.waitHealthy(3);
  await cluster.waitFor("a move", () => cluster.moveGateway("secret", 3));
  await qemuIo(cluster.url(3, "secret"), "read -P 7 0 64k");
  assert.equal(await cluster.metric(3, "endisk_repair_bytes_total"), 0);
});
