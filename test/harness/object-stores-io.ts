import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { AwsClient } from "aws4fetch";
import type { S3Credentials } from "../../brick/backup/store/s3-client-io.ts";
import { textOf } from "../../brick/backup/store/xml-text.ts";
import { condaFolder } from "../tiers/tiers.ts";
import { endProcess } from "./end-process-io.ts";
import { freePort } from "./free-port-io.ts";
import { succeeds, waitFor } from "./wait-io.ts";

/** SeaweedFS, Garage and MinIO, real S3-compatible stores. */

const programs = join(condaFolder, "bin");
export const storeKey = { accessKeyId: `GK${"5e".repeat(12)}`, secretAccessKey: "7a".repeat(32) };

export interface RunningStore {
  readonly endpoint: string;
  readonly region: string;
  close(): Promise<void>;
}

function start(
  folder: string,
  name: string,
  args: readonly string[],
  settings: NodeJS.ProcessEnv = {},
): ChildProcess {
  // A store must find neither the user's credentials nor a proxy.
  const env = { PATH: process.env.PATH, HOME: folder, ...settings };
  return spawn(join(programs, name), args, { cwd: folder, env, stdio: "ignore" });
}

/** Repeats a step of a store's set-up until the store has started far enough to take it. */
export async function untilDone<T>(action: () => Promise<T> | T): Promise<T> {
  let attempt!: Promise<T>;
  const isDone = () => succeeds((attempt = Promise.resolve().then(action)));
  // After a hang, the last attempt's error says more than the timeout.
  await succeeds(waitFor("the store", isDone));
  return attempt;
}

export async function startSeaweed(): Promise<RunningStore> {
  const folder = mkdtempSync(join(tmpdir(), "endisk-seaweed-"));
  const credentials = [{ accessKey: storeKey.accessKeyId, secretKey: storeKey.secretAccessKey }];
  const actions = ["Admin", "Read", "Write", "List"];
  const config = join(folder, "s3.json");
  writeFileSync(config, JSON.stringify({ identities: [{ name: "end", credentials, actions }] }));
  const [master, volume, filer, s3, ...inner] = await ports(8);
  const child = start(folder, "weed", [
    "server",
    `-dir=${folder}`,
    "-ip=127.0.0.1",
    "-master.telemetry=false",
    `-master.port=${master}`,
    `-volume.port=${volume}`,
    `-filer.port=${filer}`,
    ...["master", "volume", "filer", "s3"].map((part, at) => `-${part}.port.grpc=${inner[at]}`),
    // No limit on the number of volumes: SeaweedFS creates several for each bucket.
    "-volume.max=0",
    "-master.volumeSizeLimitMB=64",
    "-s3",
    "-s3.port.iceberg=0",
    `-s3.port=${s3}`,
    `-s3.config=${config}`,
  ]);
  return runningStore(child, folder, `http://127.0.0.1:${s3}`, "us-east-1");
}

export async function startGarage(): Promise<RunningStore> {
  const folder = mkdtempSync(join(tmpdir(), "endisk-garage-"));
  const [rpc, s3] = await ports(2);
  const config = join(folder, "garage.toml");
  const lines = [
    `metadata_dir = "${folder}/meta"`,
    `data_dir = "${folder}/data"`,
    `replication_factor = 1`,
    `rpc_bind_addr = "127.0.0.1:${rpc}"`,
    `rpc_public_addr = "127.0.0.1:${rpc}"`,
    `rpc_secret = "${"3c".repeat(32)}"`,
    "[s3_api]",
    `s3_region = "garage"`,
    `api_bind_addr = "127.0.0.1:${s3}"`,
  ];
  writeFileSync(config, `${lines.join("\n")}\n`, { mode: 0o600 });
  const child = start(folder, "garage", ["-c", config, "server"]);
  const run = (...args: string[]) =>
    execFileSync(join(programs, "garage"), ["-c", config, ...args], {
      stdio: ["ignore", "pipe", "ignore"],
    }).toString();
  const node = await untilDone(() => run("node", "id", "-q").trim().split("@")[0]!);
  await untilDone(() => run("layout", "assign", "-z", "here", "-c", "1G", node));
  run("layout", "apply", "--version", "1");
  run("key", "import", "--yes", "-n", "end", storeKey.accessKeyId, storeKey.secretAccessKey);
  await untilDone(() => run("bucket", "create", "plain"));
  run("bucket", "allow", "--read", "--write", "--owner", "plain", "--key", "end");
  return runningStore(child, folder, `http://127.0.0.1:${s3}`, "garage");
}

export async function startMinio(): Promise<RunningStore> {
  const folder = mkdtempSync(join(tmpdir(), "endisk-minio-"));
  const address = `127.0.0.1:${await freePort()}`;
  const args = ["server", "--quiet", "--address", address, join(folder, "data")];
  const child = start(folder, "minio", args, {
    MINIO_ROOT_USER: storeKey.accessKeyId,
    MINIO_ROOT_PASSWORD: storeKey.secretAccessKey,
    // It opens no second port, and contacts nobody.
    MINIO_BROWSER: "off",
    MINIO_UPDATE: "off",
    MINIO_CALLHOME_ENABLE: "off",
    // Otherwise it refuses a folder on the system's disk.
    MINIO_CI_CD: "on",
  });
  return runningStore(child, folder, `http://${address}`, "us-east-1");
}

/**
 * Has MinIO issue a temporary key that may do only these actions, such as "GetObject". Unlike at
 * Amazon, each includes the same action on versions, unless that is `denied`.
 */
export async function narrowKey(
  { endpoint, region }: RunningStore,
  actions: readonly string[],
  denied: readonly string[] = [],
): Promise<S3Credentials> {
  const Statement = Object.entries({ Allow: actions, Deny: denied }).flatMap(([Effect, names]) =>
    names.map((name) => ({ Effect, Action: `s3:${name}`, Resource: "arn:aws:s3:::*" })),
  );
  const Policy = JSON.stringify({ Version: "2012-10-17", Statement });
  const reply = await new AwsClient({ ...storeKey, service: "sts", region }).fetch(endpoint, {
    headers: { "content-type": "application/x-www-form-urlencoded" },
    body: String(new URLSearchParams({ Action: "AssumeRole", Version: "2011-06-15", Policy })),
  });
  const xml = await reply.text();
  if (!reply.ok) throw new Error(`MinIO issues no key: ${xml}`);
  const secretAccessKey = `${textOf(xml, "SecretAccessKey")}\n${textOf(xml, "SessionToken")}`;
  return { accessKeyId: textOf(xml, "AccessKeyId"), secretAccessKey };
}

function runningStore(
  child: ChildProcess,
  folder: string,
  endpoint: string,
  region: string,
): RunningStore {
  const close = async () => {
    // Kill the store: a clean stop takes ten seconds, and its data is deleted anyway.
    await endProcess(child, "SIGKILL");
    rmSync(folder, { recursive: true });
  };
  return { endpoint, region, close };
}

const ports = (count: number) => Promise.all(Array.from({ length: count }, freePort));
