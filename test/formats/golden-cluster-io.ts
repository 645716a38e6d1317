import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseAddress } from "../../brick/rpc/address.ts";
import { grainBytes, KiB, MiB, sectorBytes } from "../../brick/sizes.ts";
import type { Mirror } from "../../control/api/resources/mirror-resources.ts";
import { read10, testUnitReady, write10 } from "../../iscsi/testing/initiator.ts";
import { Controller, range } from "../csi/csi-cluster-io.ts";
import { logInWithSecret, ScriptedNode } from "../csi/scripted-node.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { Initiator } from "../harness/load/initiator-io.ts";
import { openBackupServerProcess } from "../harness/open-backup-server-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

/**
 * The golden cluster: three real bricks that have used every feature and were then killed, with
 * their second site and their repositories. This makes it, and starts it again from its archive.
 */

export const archiveName = "cluster.tar.gz";
const volumeBytes = MiB;
export const repositories = ["folder", "servers"] as const;
/** Each has the content of its own name. */
export const plainVolumes = ["plain", "encrypted", "coded", "compressed", "mirrored"] as const;
export const host = { name: "iqn.2026-11.example:host", secret: "the host's CHAP secret" };
export const user = { name: "ada", password: "a password for the golden cluster" };
/** The host that was logged in to "held" at the kill, and is fenced from "fenced". */
export const holder = { initiator: "iqn.2026-11.example:holder", isid: 1 };
/** The installation to which the API token "bound" belongs. */
export const boundClient = "b".repeat(32);
export const calendar = { calendar: "daily at 02:00", timeZone: "Europe/Zurich" };
const serverNames = ["server-1", "server-2", "server-3", "server-4"];
const bricks = [1, 2, 3];
/** Where the bricks of a `RealCluster` keep their keys. */
const keysFolder = "state/endisk/keys";

/** What the cluster made up, and showed only once. */
interface Known {
  readonly token: string;
  readonly certificate: string;
  readonly claimId: string;
  /** The digest of the backup of "encrypted", by repository. */
  readonly digests: Record<string, string>;
  /** Absent if the cluster is at feature level 1. */
  readonly level2?: {
    readonly recoveryKey: string;
    /** The backup in "folder" of a volume with three copies, which no longer exists. */
    readonly tripledDigest: string;
  };
}

/** Two whole grains, and a write that is small enough to travel inside the map. */
const writes = [
  { offsetBytes: grainBytes, lengthBytes: 2 * grainBytes },
  { offsetBytes: 5 * grainBytes + sectorBytes, lengthBytes: 4 * KiB },
];

/** A whole volume after `write(text)`. Each sector names its place, and compresses well. */
export function contentOf(text: string): Buffer {
  const content = Buffer.alloc(volumeBytes);
  for (const { offsetBytes, lengthBytes } of writes) {
    for (let at = offsetBytes; at < offsetBytes + lengthBytes; at += sectorBytes) {
      content.fill(`${text} at ${at} `, at, at + sectorBytes);
    }
  }
  return content;
}

export class GoldenCluster {
  readonly #options = { capacity: "256MiB", restart: false, siteHost: "127.0.0.1" };
  readonly bern = new RealCluster({ ...this.#options, volumes: ["plain:1MiB"] });
  readonly oslo = new RealCluster({ ...this.#options, volumes: ["local:1MiB"], bricks: 1 });
  #servers: ChildProcess[] = [];
  #controller: Controller | undefined;

  /** A path beside Bern's data. */
  at(name: string): string {
    return join(this.bern.folder, name);
  }

  get known(): Known {
    return JSON.parse(readFileSync(this.at("known.json"), "utf8"));
  }

  /** Starts everything from the archive, at new addresses. */
  async open(archive: string): Promise<void> {
    tar("-xf", archive, "-C", this.bern.folder, "--exclude=oslo");
    tar("-xf", archive, "-C", this.oslo.folder, "--strip-components=1", "oslo");
    await this.#start();
  }

  async #start(): Promise<void> {
    const opening = serverNames.map(async (name) => {
      const { process, accessToken } = await openBackupServerProcess(name, this.at(name));
      this.#servers.push(process);
      return accessToken;
    });
    const [tokens] = await Promise.all([
      Promise.all(opening),
      this.bern.start(),
      this.oslo.start(),
    ]);
    writeFileSync(this.at("access-tokens"), tokens.join(""), { mode: 0o600 });
  }

  /** Creates the repository, or with its recovery file tells the cluster where it is now. */
  placeRepository(name: (typeof repositories)[number]): Promise<string> {
    const place =
      name === "folder"
        ? ["--at", this.at("repository")]
        : ["--access-tokens", this.at("access-tokens")];
    const recoveryFile = ["--recovery-file", this.at(`${name}.recovery`)];
    return this.bern.endisk("repository", "create", name, ...place, ...recoveryFile);
  }

  /** Returns the backup's digest. */
  async backUp(volume: string, repository: string): Promise<string> {
    const said = await this.bern.endisk("backup", "create", volume, "--to", repository);
    return /\b[0-9a-f]{64}\b/.exec(said)![0];
  }

  async write(volume: string, text: string): Promise<void> {
    const content = contentOf(text);
    await withSession(this.bern, volume, async (initiator) => {
      for (const { offsetBytes, lengthBytes } of writes) {
        const cdb = write10(offsetBytes / sectorBytes, lengthBytes / sectorBytes);
        const write = content.subarray(offsetBytes, offsetBytes + lengthBytes);
        assert.equal((await initiator.command(cdb, { write })).status, 0);
      }
    });
  }

  read(volume: string, site = this.bern): Promise<Buffer> {
    return withSession(site, volume, async (initiator) => {
      const cdb = read10(0, volumeBytes / sectorBytes);
      const { status, sense, data } = await initiator.command(cdb, { readBytes: volumeBytes });
      assert.equal(status, 0, `${volume}: ${sense}`);
      return data;
    });
  }

  logInAsHolder(volume: string): Promise<Initiator> {
    return readySession(this.bern, volume, holder);
  }

  /** Logs in to the volume "guarded" with CHAP. Returns null if the cluster refuses. */
  async logInAsHost(secret = host.secret) {
    const grant = await this.bern.callApi("GET /v1/volumes/{name}/portals", { name: "guarded" });
    return logInWithSecret(grant, host.name, secret);
  }

  /** Returns the HTTP status. */
  async post(path: string, fields: object): Promise<number> {
    const headers = { "content-type": "application/json" };
    const request = { method: "POST", headers, body: JSON.stringify(fields) };
    const reply = await fetch(`http://${this.bern.api(1)}${path}`, request);
    await reply.body?.cancel();
    return reply.status;
  }

  /** Makes Kubernetes' request for the claim, writes `text` if given, and returns what it has. */
  async useClaim({ token, certificate }: Pick<Known, "token" | "certificate">, text?: string) {
    const controller = new Controller(this.at("csi"));
    this.#controller = controller;
    controller.setFiles({ token, "ca.crt": certificate, api: this.bern.api(1) });
    controller.start();
    const parameters = {
      copies: "2",
      "csi.storage.k8s.io/pvc/namespace": "shop",
      "csi.storage.k8s.io/pvc/name": "data",
    };
    const claimId = await controller.create("pvc-golden", { ...range(volumeBytes), parameters });
    const found = await new ScriptedNode("node").using(controller, claimId, async (session) => {
      if (text !== undefined) assert.equal(await session.write(text), "good");
      return session.read();
    });
    return { claimId, found };
  }

  untilMirror(site: RealCluster, holds: (mirror: Mirror) => boolean | undefined): Promise<void> {
    const isSo = async () => holds(await site.callApi("GET /v1/mirrors/{name}", { name: "far" }));
    return site.waitFor(String(holds), async () => (await isSo()) === true);
  }

  /** Uses every feature, kills all bricks, and writes the archive. */
  async make(archive: string): Promise<void> {
    const { bern, oslo } = this;
    mkdirSync(this.at("repository"));
    await this.#start();
    await this.#makeVolumes();
    await oslo.endisk("site", "token", "--out", join(oslo.folder, "token"), "--name", "bern");
    await bern.endisk("site", "add", "oslo", "--token-file", join(oslo.folder, "token"));
    const mirror = ["far", "--volume", "mirrored", "--to", "oslo", "--mode", "remote-sync"];
    await bern.endisk("mirror", "create", ...mirror, "--wait");
    const digests: Known["digests"] = {};
    for (const name of repositories) {
      await this.placeRepository(name);
      digests[name] = await this.backUp("encrypted", name);
    }
    const accounts = await this.#makeAccounts();
    const known: Known = { ...accounts, digests, level2: await this.#useLevel2() };
    writeFileSync(this.at("known.json"), `${JSON.stringify(known, null, 2)}\n`);

    // After a clean stop the indexes have tables. What follows is only in the logs.
    await bern.stop();
    await bern.start();
    await this.untilMirror(bern, (it) => it.protected);
    await this.write("plain", "plain");
    await this.logInAsHolder("held");
    await Promise.all([bern.killAll(bricks), oslo.killAll([1]), this.#stopServers()]);
    const kept = ["data", keysFolder, "repository", "known.json", ...serverNames];
    const unneeded = ["startup-reserve", "LOG*", "*.pid", "backup-cache", "access-token.txt"];
    tar(
      ...["-czf", archive, "--sparse", "--hole-detection=raw", "--sort=name"],
      ...["--owner=0", "--group=0", "--numeric-owner", ...unneeded.map((it) => `--exclude=${it}`)],
      ...["-C", bern.folder, ...kept, ...repositories.map((name) => `${name}.recovery`)],
      ...["-C", oslo.folder, "--transform=s,^[.]/,oslo/,", "./data", `./${keysFolder}`],
    );
  }

  async #makeVolumes(): Promise<void> {
    const { bern } = this;
    for (const name of [...plainVolumes.slice(1), "guarded", "deleted"]) {
      const encrypt = name === "encrypted";
      await bern.callApi("POST /v1/volumes", { name, sizeBytes: volumeBytes, encrypt });
      await this.write(name, name);
    }
    await bern.endisk("volume", "set", "coded", "--code", "2+1", "--wait");
    await bern.endisk("volume", "set", "compressed", "--compress", "--wait");
    await this.write("plain", "before");
    await bern.endisk("snapshot", "create", "before", "--volume", "plain");
    await bern.endisk("volume", "clone", "plain", "clone", "--from", "before");
    await bern.callApi("POST /v1/volumes/{name}/journal", { name: "plain", windowSeconds: 3600 });
    await bern.callApi("POST /v1/volumes/{name}/pin", { name: "clone", brick: 3 });
    await bern.callApi("POST /v1/volumes/{name}/delete", { name: "deleted" });
  }

  async #makeAccounts() {
    const { bern } = this;
    writeFileSync(this.at("secret"), host.secret, { mode: 0o600 });
    await bern.endisk("host", "add", host.name, "--secret-file", this.at("secret"));
    await bern.callApi("POST /v1/volumes/{name}/allow", { name: "guarded", to: host.name });
    const session = (await this.logInAsHost())!;
    assert.equal(await session.write("guarded"), "good");
    await session.logOut();

    const { links } = await bern.callApi("POST /v1/login-links", {});
    const [code] = /[\w-]+$/.exec(links[0]!)!;
    assert.equal(await this.post("/v1/session/first", { code, ...user }), 200);
    const project = "kubernetes";
    await bern.callApi("POST /v1/projects", { name: project, volumesMax: 5 });
    const { pem: certificate } = await bern.callApi("POST /v1/certificate/make");
    const fields = { name: "csi", role: "operator", project } as const;
    const { token } = await bern.callApi("POST /v1/api-tokens", fields);
    const { claimId } = await this.useClaim({ token, certificate }, "claim");
    return { token, certificate, claimId };
  }

  async #useLevel2(): Promise<Required<Known>["level2"]> {
    const { bern } = this;
    const grouped = { labels: { "schedule/group": "shop" } };
    const volumes = {
      held: {},
      fenced: {},
      tripled: { copies: 3 },
      flash: { deviceClass: "ssd" },
      tables: grouped,
      logs: grouped,
    } as const;
    for (const [name, fields] of Object.entries(volumes)) {
      await bern.callApi("POST /v1/volumes", { name, sizeBytes: volumeBytes, ...fields });
      await this.write(name, name);
    }

    await bern.endisk("snapshot", "create", "unfenced", "--volume", "fenced");
    await this.logInAsHolder("fenced");
    await bern.endisk("volume", "rollback", "fenced", "--to", "unfenced", "--force");

    const times = ["--at", calendar.calendar, "--time-zone", calendar.timeZone];
    await bern.endisk("snapshot", "schedule", "--volume", "flash", "--keep", "daily=7", ...times);
    await bern.endisk("snapshot", "schedule", "--label", "schedule/group", "--keep", "monthly=12");
    await bern.waitFor("the group's snapshot", async () => {
      const { items } = await bern.callApi("GET /v1/snapshots", { volume: "tables" });
      return items.length > 0;
    });

    // A shorter window has a grace period only if the journal has recovery points.
    const setJournal = async (windowSeconds: number) =>
      (await bern.callApi("POST /v1/volumes/{name}/journal", { name: "logs", windowSeconds }))
        .items;
    await setJournal(7200);
    await this.write("logs", "logs");
    await bern.waitFor("a recovery point", async () => {
      const { details } = await bern.callApi("GET /v1/volumes/{name}", { name: "logs" });
      return details!.journal!.recoveryPoints > 0;
    });
    assert.ok((await setJournal(3600))[0]!.graceEndsAt);

    const tripledDigest = await this.backUp("tripled", "folder");
    await bern.endisk("volume", "delete", "tripled", "--now");
    await bern.callApi("POST /v1/api-tokens", { name: "bound", role: "operator" });
    await bern.callApi("POST /v1/api-tokens/{name}/bind", { name: "bound", client: boundClient });
    return { recoveryKey: await bern.endisk("secret", "recovery-key"), tripledDigest };
  }

  async #stopServers(): Promise<void> {
    await Promise.all(this.#servers.splice(0).map((server) => endProcess(server, "SIGTERM")));
  }

  async dispose(): Promise<void> {
    await Promise.all([this.#controller?.dispose(), this.#stopServers()]);
    await Promise.all([this.bern.dispose(), this.oslo.dispose()]);
  }
}

export function tar(...args: string[]): void {
  execFileSync("tar", ["--no-same-owner", ...args]);
}

async function readySession(site: RealCluster, volume: string, port = {}): Promise<Initiator> {
  const target = targetOf(volume);
  const initiator = await Initiator.connect({ ...parseAddress(site.portal(1)), target, ...port });
  const isReady = async () => (await initiator.command(testUnitReady, {})).status === 0;
  await site.waitFor(`volume ${volume} is ready`, isReady);
  return initiator;
}

async function withSession<Value>(
  site: RealCluster,
  volume: string,
  use: (initiator: Initiator) => Promise<Value>,
): Promise<Value> {
  const initiator = await readySession(site, volume);
  try {
    return await use(initiator);
  } finally {
    await initiator.logout();
  }
}
