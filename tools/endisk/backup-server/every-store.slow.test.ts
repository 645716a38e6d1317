import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { openStore } from "../../../brick/backup/store/open-store-io.ts";
import type { RepositoryAccess } from "../../../brick/backup/store/repository-access.ts";
import { startServer } from "../../../brick/backup/store/testing/server-rig.ts";
import { rejectsWith } from "../../../brick/backup/store/testing/store-suite.ts";
import { MemoryVolume } from "../../../brick/backup/testing/backup-scene.ts";
import { memoryKv } from "../../../brick/backup/testing/memory-kv.ts";
import { LocalWorker } from "../../../brick/backup/worker/local-worker.ts";
import { realClock } from "../../../brick/platform/linux/platform-io.ts";
import { GiB, MiB } from "../../../brick/sizes.ts";
import { freePort } from "../../../test/harness/free-port-io.ts";
import { restoreToFile } from "../client/restore-file-io.ts";
import { openBackupServer } from "./server-process-io.ts";

/** Backs up a volume to each kind of store, and restores it without a cluster. */

const nowhere: RepositoryAccess = {
  address: "",
  endpoint: "",
  region: "",
  accessKeyId: "",
  secretAccessKey: "",
  ca: "",
  identity: "",
  isEncrypted: true,
};

function makeWorker(): LocalWorker {
  const cache = memoryKv();
  const openCache = async () => cache;
  const guide = new Map([["README.txt", Buffer.from("how to read this\n")]]);
  return new LocalWorker({ clock: realClock, random: randomBytes, openStore, openCache, guide });
}

function makeFolder(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), "endisk-every-store-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** `beforeRestore` injects a failure between the backup and the restore. */
async function backUpAndRestore(
  t: TestContext,
  place: Partial<RepositoryAccess>,
  beforeRestore = async () => {},
): Promise<void> {
  const worker = makeWorker();
  const access = await worker.examine({ ...nowhere, ...place });
  await worker.initialize(access);
  const volume = new MemoryVolume(1, 20 * MiB);
  for (let grain = 0; grain < volume.grainCount; grain += 3) volume.write(grain, grain);
  for (let grain = 1; grain < 30; grain += 3) volume.writeRandom(grain);
  const snapshot = volume.snapshot();
  const { uuid, name } = volume;
  const { backups } = await worker.run(access, {
    clusterId: "c".repeat(32),
    snapshot: { id: "5".repeat(32), name: "backup-1", takenMs: Date.now(), volumeCount: 1 },
    isScheduled: false,
    rateBytes: 0,
    volumes: [{ uuid, name, base: "", source: snapshot.since(null) }],
    report: () => {},
    confirm: async () => true,
    signal: new AbortController().signal,
  });
  assert.deepEqual(await worker.prune(access, false), { freedBytes: 0, laterBytes: 0 });
  await beforeRestore();
  const path = join(makeFolder(t), "disk.img");
  const to = { file: path, format: "raw", overwrite: true } as const;
  await restoreToFile(access, backups[0]!.digest.slice(0, 8), to, () => {});
  assert.ok(readFileSync(path).equals(snapshot.bytes()));
  // Data where the volume has none must go, also from a file with holes.
  const file = openSync(path, "r+");
  writeSync(file, "stale", 19 * MiB + 2 * 65_536 + 7);
  writeSync(file, "stale", 2 * 65_536);
  closeSync(file);
  await restoreToFile(access, backups[0]!.digest.slice(0, 8), to, () => {});
  assert.ok(readFileSync(path).equals(snapshot.bytes()));
}

test("a volume is backed up to a folder and restored from it", async (t) => {
  await backUpAndRestore(t, { address: makeFolder(t) });
});

test("a volume is backed up to an S3-compatible store and restored from it", async (t) => {
  const { origin, credentials, close } = await startServer();
  t.after(close);
  await backUpAndRestore(t, { address: "s3://lab2/end", endpoint: origin, ...credentials });
});

test("a volume backed up to four backup servers is restored with two of them down", async (t) => {
  const servers = await Promise.all(
    ["lab1", "lab2", "lab3", "lab4"].map(async (name) => {
      const port = await freePort();
      const listen = { host: "127.0.0.1", port };
      const log = (line: string) => assert.fail(line);
      const address = `127.0.0.1:${port}`;
      return openBackupServer({
        name,
        folder: makeFolder(t),
        sizeBytes: GiB,
        listen,
        address,
        log,
      });
    }),
  );
  const [first, second, ...others] = servers;
  t.after(() => Promise.all(others.map((server) => server.close())));
  const secretAccessKey = servers.map(({ accessToken }) => accessToken).join("\n");
  const place = { address: "servers:offsite", secretAccessKey };
  await rejectsWith("wrong", () =>
    makeWorker().examine({ ...nowhere, ...place, isEncrypted: false }),
  );
  await backUpAndRestore(t, place, async () => {
    await Promise.all([first!.close(), second!.close()]);
  });
});
