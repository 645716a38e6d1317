import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { objectBytesMax } from "../../brick/backup/store/backup-store.ts";
import { s3Place } from "../../brick/backup/store/s3-address.ts";
import { S3Client } from "../../brick/backup/store/s3-client-io.ts";
import { S3Store } from "../../brick/backup/store/s3-store.ts";
import { Prng } from "../../brick/platform/prng.ts";
import { MiB } from "../../brick/sizes.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import {
  narrowKey,
  type RunningStore,
  startGarage,
  startMinio,
  startSeaweed,
  storeKey,
  untilDone,
} from "../harness/object-stores-io.ts";
import { openBackupServerProcess } from "../harness/open-backup-server-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { run } from "../harness/run-tool-io.ts";

/**
 * A cluster backs a volume up to backup servers and to real object stores, and is then lost. A new
 * cluster restores the volume from each repository, and restore.py does so without END.
 */

const cluster = new RealCluster({ volumes: ["disk0:64MiB"] });
const at = (name: string) => join(cluster.folder, name);
const servers: ChildProcess[] = [];
const stores = new Map<string, RunningStore>();
/** The options of `repository create` that locate each repository. */
const places = new Map<string, readonly string[]>();
const digests = new Map<string, string>();

async function openBackupServer(number: number): Promise<void> {
  const { process, accessToken } = await openBackupServerProcess(
    `lab${number}`,
    at(`server-${number}`),
  );
  servers.push(process);
  appendFileSync(at("tokens.txt"), accessToken, { mode: 0o600 });
}

async function openStores(): Promise<void> {
  for (const number of [1, 2, 3, 4]) await openBackupServer(number);
  places.set("servers", ["--access-tokens", at("tokens.txt")]);
  stores.set("seaweed", await startSeaweed());
  stores.set("garage", await startGarage());
  const { accessKeyId, secretAccessKey } = storeKey;
  writeFileSync(at("s3.txt"), `${accessKeyId}\n${secretAccessKey}\n`, { mode: 0o600 });
  for (const [name, store] of stores) {
    const { endpoint, region } = store;
    const where = ["--at", "s3://plain/end", "--endpoint", endpoint, "--region", region];
    places.set(name, [...where, "--credentials-file", at("s3.txt")]);
  }
  await untilDone(() => clientOf("seaweed").call({ method: "PUT", key: "" }));
  await openMinio();
}

/** A versioned bucket, and a temporary key with the fewest permissions. */
async function openMinio(): Promise<void> {
  const store = await startMinio();
  stores.set("minio", store);
  const headers = { "x-amz-bucket-object-lock-enabled": "true" };
  await untilDone(() => clientOf("minio").call({ method: "PUT", key: "", headers }));
  const key = await narrowKey(store, ["GetObject", "PutObject", "DeleteObject", "ListBucket"]);
  const [secret, token] = key.secretAccessKey.split("\n");
  const text = `aws_access_key_id=${key.accessKeyId}\naws_secret_access_key=${secret}\naws_session_token=${token}\n`;
  writeFileSync(at("temporary.txt"), text, { mode: 0o600 });
  const where = ["--at", "s3://plain/end", "--endpoint", store.endpoint];
  places.set("minio", [...where, "--credentials-file", at("temporary.txt")]);
}

function clientOf(name: string): S3Client {
  return new S3Client(s3Place({ address: "s3://plain/end", ...stores.get(name)! }), storeKey);
}

before(async () => {
  writeFileSync(at("written.img"), new Prng(38).fill(Buffer.alloc(64 * MiB).subarray(0, 6 * MiB)));
  await run("truncate", "-s", "64M", at("written.img"));
  await cluster.start();
  const copy = ["convert", "-n", "-f", "raw", "-O", "raw", at("written.img")];
  await run("qemu-img", ...copy, cluster.url(1));
  await openStores();
  for (const [name, place] of places) {
    await cluster.endisk(
      "repository",
      "create",
      name,
      ...place,
      "--recovery-file",
      at(`${name}.txt`),
    );
    const output = await cluster.endisk("backup", "create", "disk0", "--to", name);
    digests.set(name, /\b[0-9a-f]{64}\b/.exec(output)![0]);
  }
  await cluster.killAll([1, 2, 3]);
  rmSync(cluster.data, { recursive: true });
  await cluster.start({ volumes: ["other:64MiB"] });
});

after(async () => {
  await cluster.dispose();
  for (const server of servers) await endProcess(server, "SIGTERM");
  for (const store of stores.values()) await store.close();
});

test("a volume has the same digest in every kind of repository", () => {
  assert.equal(new Set(digests.values()).size, 1);
});

for (const name of ["servers", "seaweed", "garage", "minio"]) {
  test(`a new cluster restores the volume from ${name}`, async () => {
    const recoveryFile = ["--recovery-file", at(`${name}.txt`)];
    await cluster.endisk("repository", "create", name, ...places.get(name)!, ...recoveryFile);
    const volume = `from-${name}`;
    const restore = ["backup", "restore", digests.get(name)!, "--from", name, "--volume", volume];
    await cluster.endisk(...restore);
    const compare = ["compare", "-f", "raw", "-F", "raw", at("written.img")];
    await run("qemu-img", ...compare, cluster.url(2, volume));
  });
}

test("a recovery file keeps the session token of a temporary key", async () => {
  const restore = ["backup", "restore", digests.get("minio")!, "--to", at("minio.img")];
  await run(endiskPath, ...restore, "--recovery-file", at("minio.txt"));
  await run("cmp", at("written.img"), at("minio.img"));
});

test("a locked backup is restored after an intruder has hidden every object", async () => {
  const seaweed = stores.get("seaweed")!;
  const client = new S3Client(s3Place({ address: "s3://locked/end", ...seaweed }), storeKey);
  const headers = { "x-amz-bucket-object-lock-enabled": "true" };
  await client.call({ method: "PUT", key: "", headers });
  const place = places.get("seaweed")!.map((word) => word.replace("//plain/", "//locked/"));
  const recoveryFile = ["--recovery-file", at("locked.txt")];
  await cluster.endisk("repository", "create", "locked", ...place, ...recoveryFile);
  assert.match(await cluster.endisk("repository", "test", "locked"), /could not be deleted/);
  await cluster.endisk("backup", "create", "from-seaweed", "--to", "locked");
  const digest = digests.get("seaweed")!;
  const until = new Date(Date.now() + 3_600_000).toISOString();
  await cluster.endisk("backup", "lock", digest, "--repository", "locked", "--until", until);

  const names: string[] = [];
  for await (const { name } of new S3Store(client).list("")) names.push(name);
  for (const hiding of [
    { method: "DELETE" },
    { method: "PUT", body: [Buffer.from("pay")] },
  ] as const) {
    for (const name of names) await client.call({ ...hiding, key: name });
    const image = at(`after-${hiding.method}.img`);
    await run(endiskPath, "backup", "restore", digest, ...recoveryFile, "--to", image);
    await run("cmp", at("written.img"), image);
  }

  const body = [Buffer.alloc(objectBytesMax + 1)];
  for (const key of names.filter((name) => /^(backups\/|repository.json)/.test(name))) {
    await client.call({ method: "PUT", key, body });
  }
  await run(endiskPath, "backup", "restore", digest, ...recoveryFile, "--to", at("huge.img"));
  await run("cmp", at("written.img"), at("huge.img"));
});

test("restore.py restores a volume from a copy of the bucket, without END", async () => {
  const store = new S3Store(clientOf("garage"));
  for await (const { name } of store.list("")) {
    mkdirSync(dirname(at(`bucket/${name}`)), { recursive: true });
    writeFileSync(at(`bucket/${name}`), (await store.get(name))!.bytes);
  }
  const key = /AGE-SECRET-KEY-1\w+/.exec(readFileSync(at("garage.txt"), "utf8"))![0];
  writeFileSync(at("key.txt"), `${key}\n`);
  const script = ["-I", at("bucket/restore.py"), "--key", at("key.txt"), at("bucket")];
  await run("python3", ...script, digests.get("garage")!, at("bare.img"));
  await run("cmp", at("written.img"), at("bare.img"));
});
