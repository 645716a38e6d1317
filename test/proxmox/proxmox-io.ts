import assert from "node:assert/strict";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TokenFile, tokenPathOf } from "../../tools/proxmox/config-folder-io.ts";
import { hostNameOf } from "../../tools/proxmox/fencing.ts";
import { logInWithSecret, type Session } from "../csi/scripted-node.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster, type RealClusterOptions } from "../harness/real-cluster-io.ts";
import { type RunningTool, runTool, startTool } from "../harness/run-tool-io.ts";

/** Real bricks, and node "a" of Proxmox with the real plugin and agent, but without devices. */

export const standInFolder = join(import.meta.dirname, "stand-in");

/** See stand-in/PVE/Cluster.pm. */
export interface ClusterFacts {
  readonly online?: Record<string, boolean>;
  readonly owners?: Record<number, string>;
  readonly hasQuorum?: boolean;
}

export class Proxmox {
  readonly bricks: RealCluster;
  /** It stands for /etc/pve. */
  readonly folder: string;
  readonly socket: string;
  #agent: RunningTool | undefined;

  constructor(options: RealClusterOptions = {}) {
    this.bricks = new RealCluster({ volumes: ["foreign:64MiB"], restart: false, ...options });
    this.folder = join(this.bricks.folder, "pve");
    this.socket = join(this.folder, "agent.sock");
    mkdirSync(this.folder);
    writeFileSync(join(this.folder, "pve-root-ca.pem"), "the first cluster's");
    const plugin = join(import.meta.dirname, "../../tools/proxmox/EndiskPlugin.pm");
    cpSync(plugin, join(this.folder, "PVE/Storage/Custom/EndiskPlugin.pm"));
  }

  /** Starts bricks and agent, and adds the storage "fast". */
  async start(): Promise<void> {
    await Promise.all([this.bricks.start(), this.startAgent()]);
    await this.add("fast");
  }

  async startAgent(): Promise<void> {
    const places = ["--socket", this.socket, "--state", this.folder, "--config-dir", this.folder];
    this.#agent = startTool(endiskPath, ["proxmox", "agent", ...places], { timeoutMs: 3_600_000 });
    await this.#agent.untilSaid(/listens/);
  }

  get agentPid(): number {
    return this.#agent!.process.pid!;
  }

  async killAgent(): Promise<void> {
    this.#agent?.process.kill("SIGKILL");
    assert.doesNotMatch((await this.#agent?.ended)?.output ?? "", /bug in endisk/);
  }

  get env(): NodeJS.ProcessEnv {
    const PATH = `${standInFolder}/bin:${process.env.PATH}`;
    const places = { PVE_LIB: `${standInFolder}:${this.folder}`, PVE_FOLDER: this.folder };
    return { ...process.env, ...places, PATH, PVE_SOCKET: this.socket, PVE_NODE: "a" };
  }

  /** Returns the output of a program of the node, or throws it. */
  async run(program: string, ...args: string[]): Promise<string> {
    const { code, output } = await runTool(program, args, { env: this.env });
    if (code !== 0) throw new Error(output);
    return output;
  }

  add(...args: string[]): Promise<string> {
    const cluster = args.includes("--token-file") ? [] : ["--data", this.bricks.data];
    return this.run(endiskPath, "proxmox", "add", ...args, "--config-dir", this.folder, ...cluster);
  }

  /** Calls the plugin, as in "alloc_image fast 100 raw - 1024"; see stand-in/bin/pve. */
  readonly call = async (line: string) => JSON.parse(await this.run("pve", ...line.split(" ")));

  setFacts(facts: ClusterFacts): void {
    writeFileSync(join(this.folder, "cluster.json"), JSON.stringify(facts));
  }

  /** Changes a storage's token file, and returns what it was. */
  changeToken(storage: string, changes: Partial<TokenFile>): TokenFile {
    const path = tokenPathOf(this.folder, storage);
    const before = JSON.parse(readFileSync(path, "utf8"));
    writeFileSync(path, JSON.stringify({ ...before, ...changes }));
    return before;
  }

  show(name: string) {
    return this.bricks.callApi("GET /v1/volumes/{name}", { name });
  }

  async snapshotsOf(volume: string) {
    return (await this.bricks.callApi("GET /v1/snapshots", { volume })).items;
  }

  /** Gives a host the volume, and logs in with the tests' own initiator. */
  async logIn(name: string, to = hostNameOf("b")): Promise<Session> {
    const secret = crypto.randomUUID();
    await this.bricks.callApi("POST /v1/volumes/{name}/allow", { name, to, secret });
    const grant = await this.bricks.callApi("GET /v1/volumes/{name}/portals", { name });
    return (await logInWithSecret(grant, to, secret))!;
  }

  /** Returns the text in a volume's first sector, after writing `text` there if it is given. */
  async content(name: string, text?: string): Promise<string> {
    const to = hostNameOf("reader");
    const session = await this.logIn(name, to);
    if (text !== undefined) assert.equal(await session.write(text), "good");
    const found = await session.read();
    await session.logOut();
    await this.bricks.callApi("POST /v1/volumes/{name}/deny", { name, to, force: true });
    return found;
  }

  async dispose(): Promise<void> {
    await this.killAgent().finally(() => this.bricks.dispose());
  }
}
