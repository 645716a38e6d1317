import { readFile } from "node:fs/promises";
import { buildVersion } from "../../../brick/build-version-io.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { apiClient } from "../../../control/api/client/api-client-io.ts";
import { sendWithSecret } from "../../../control/api/client/http-client-io.ts";
import { outputOf, runProgram } from "../../linux/run-program-io.ts";
import { connect, tokenInUse } from "../client/connect-io.ts";
import { type ClusterOptions, findCluster } from "../client/find-cluster-io.ts";
import { configurationPath } from "../command-line/configuration.ts";
import { readIdentity } from "../data-folder/brick-identity-io.ts";
import { examine, foldersToExamine } from "../doctor/examine-io.ts";
import { verdictText } from "../doctor/findings.ts";
import { type BrickTraces, tracesText } from "./traces-text.ts";

/** Everything that a report contains is listed here. redaction.ts says what must stay out. */

/** Adds one file to the report. If `read` fails, the report says so instead, and this is false. */
export type Collect = (name: string, read: () => Promise<unknown>) => Promise<boolean>;

const answerMsMax = 10_000;
const logLinesMax = 50_000;
const page = { limit: 10_000 };

const journal = ["journalctl", "--no-pager", "--output=short-iso-precise", `-n${logLinesMax}`];
const commands = {
  "logs/endisk.log": [...journal, "--unit=endisk*"],
  "logs/initiator.log": [...journal, "--unit=iscsid", "--unit=multipathd"],
  "logs/kernel.log": [...journal, "--dmesg", "--priority=warning"],
  "machine/units.txt": ["systemctl", "list-units", "--all", "--no-pager", "endisk*"],
  "machine/unit-files.txt": ["systemctl", "cat", "endisk*"],
  "machine/routes.txt": ["ip", "route"],
  "host/sessions.txt": ["iscsiadm", "--mode=session", "--print=1"],
  "host/multipath.txt": ["multipath", "-ll"],
};

export async function collectMachine(collect: Collect, { data }: ClusterOptions): Promise<void> {
  const folders = foldersToExamine(data === undefined ? [] : [data]);
  await collect("versions.json", async () => ({ endisk: buildVersion, ...process.versions }));
  await collect("doctor.txt", async () => verdictText(await examine(folders)));
  await collect("machine/inventory.json", inventory);
  await collect("machine/endisk.conf", () => readFile(configurationPath, "utf8"));
  for (const [name, [program, ...args]] of Object.entries(commands)) {
    await collect(name, () => outputOf(runProgram, program!, args));
  }
  for (const [index, folder] of folders.entries()) {
    const name = `machine/folder-${index + 1}`;
    await collect(`${name}.json`, async () => identityIn(folder));
    await collect(`${name}.txt`, () =>
      outputOf(runProgram, "ls", ["-la", "--", folder, `${folder}/store`]),
    );
  }
}

/** Never the file's own text, or an error that quotes it: it could be a link to a secret. */
function identityIn(folder: string): object {
  try {
    const identity = readIdentity(folder);
    if (identity !== null) return identity;
  } catch {
    throw new Error(`the brick's identity in ${folder} is damaged, or cannot be read`);
  }
  throw new Error(`${folder} holds no brick`);
}

/** The library runs shell commands, so it gets no arguments. Serial numbers are left out. */
async function inventory(): Promise<string> {
  const library = await import("systeminformation");
  const found = {
    system: await library.system(),
    os: await library.osInfo(),
    cpu: await library.cpu(),
    memory: await library.mem(),
    disks: await library.diskLayout(),
    blockDevices: await library.blockDevices(),
    fileSystems: await library.fsSize(),
    network: await library.networkInterfaces(),
  };
  return JSON.stringify(found, (key, value) => (/serial|^uuid$/i.test(key) ? undefined : value), 2);
}

/** Rejects if this machine knows no cluster. */
export async function collectCluster(collect: Collect, options: ClusterOptions): Promise<void> {
  const api = await connect(options, { deadlineMs: answerMsMax });
  const why = "the traces and metrics of each brick need the secret; run this on a brick's machine";
  const bricks =
    tokenInUse(options) === null
      ? collectBricks(collect, api, findCluster(options))
      : collect("bricks", () => Promise.reject(new Error(why)));
  await Promise.all([collectState(collect, api), bricks]);
}

async function collectState(collect: Collect, api: Api): Promise<void> {
  const hasStatus = await collect("cluster/status.json", async () =>
    required(await api("GET /v1/status")),
  );
  const calls = {
    events: () => api("GET /v1/events", { ...page, internal: true }),
    settings: () => api("GET /v1/settings"),
    jobs: () => api("GET /v1/jobs"),
    hosts: () => api("GET /v1/hosts", page),
    snapshots: () => api("GET /v1/snapshots", page),
    projects: () => api("GET /v1/projects", page),
    repositories: () => api("GET /v1/repositories"),
    backups: () => api("GET /v1/backup-status"),
    mirrors: () => api("GET /v1/mirrors"),
  };
  // Without a status, each further call would only wait for its timeout.
  for (const [name, call] of hasStatus ? Object.entries(calls) : []) {
    await collect(`cluster/${name}.json`, async () => required<unknown>(await call()));
  }
}

/**
 * Needs no quorum. All bricks are asked at once, so frozen ones cost one timeout together. Those
 * that count as down are asked too: a brick that is cut off from the others has the most to say.
 */
async function collectBricks(
  collect: Collect,
  api: Api,
  cluster: ReturnType<typeof findCluster>,
): Promise<void> {
  const listed = await api("GET /v1/scrape-targets");
  const known = listed.ok ? listed.value.flatMap(({ targets }) => targets) : [];
  const link = { clusterSecret: cluster.secret, by: "", body: "", timeoutMs: answerMsMax };
  const traces = new Map<number, BrickTraces>();
  const files = [...new Set([...cluster.addresses, ...known])].flatMap((address) => {
    const prefix = `bricks/${address.replace(/[^\w.]/g, "_")}`;
    const pages = ["health", "metrics"].map((name) =>
      collect(`${prefix}-${name}.txt`, async () => {
        return (await sendWithSecret({ ...link, address, method: "GET", path: `/${name}` })).body;
      }),
    );
    const brick = apiClient({
      secret: cluster.secret,
      addresses: [address],
      deadlineMs: answerMsMax,
    });
    const traced = collect(`${prefix}-traces.txt`, async () => {
      const reply = required(await brick("GET /v1/traces"));
      traces.set(reply.brick, reply);
      return tracesText([reply]);
    });
    return [...pages, traced];
  });
  await Promise.all(files);
  if (traces.size > 0) await collect("traces.txt", async () => tracesText([...traces.values()]));
}

function required<Value>(reply: AdminReply<Value>): Value {
  if (reply.ok) return reply.value;
  throw new Error(reply.fault.message);
}
