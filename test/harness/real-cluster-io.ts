import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { writePrivateFile } from "../../control/api/api-secret-io.ts";
import type { FieldsOf, ReplyOf, RouteName } from "../../control/api/client/api-call.ts";
import { apiClient } from "../../control/api/client/api-client-io.ts";
import type { Status } from "../../control/api/resources/cluster-resources.ts";
import { findCluster } from "../../tools/endisk/client/find-cluster-io.ts";
import { pidFileHolder, readPid } from "../../tools/endisk/server/pid-file-io.ts";
import { endProcess } from "./end-process-io.ts";
import { endiskPath, runClient } from "./endisk-io.ts";
import { freePortBlock, portsPerBlock } from "./free-port-io.ts";
import { Initiator } from "./load/initiator-io.ts";
import { runTool, type ToolResult } from "./run-tool-io.ts";
import { hangMsMax, type WaitOptions, waitFor } from "./wait-io.ts";

/** A real cluster of real processes on free loopback ports, for tests and benchmarks. */

const linesMax = 2_000;
const answerMsMax = 5_000;

/** The first port of each kind. Bricks use consecutive ports from there. */
interface PortPlan {
  portal: number;
  api: number;
  listen: number;
  site: number;
}

const portRange = portsPerBlock / 4;

/** Bricks with separate addresses, as on separate machines. */
export interface Machines {
  host(number: number): string;
  /** The command prefix that runs a program on that brick's machine. */
  command(number: number): readonly string[];
}

const thisMachine: Machines = { host: () => "127.0.0.1", command: () => [] };

export interface RealClusterOptions {
  bricks?: number;
  restart?: boolean;
  capacity?: string;
  /** Memory budget of each brick. */
  memory?: string;
  /** Whether to encrypt traffic between bricks. By default it is not encrypted on loopback. */
  peerEncryption?: "on" | "off";
  volumes?: readonly string[];
  /** Further arguments of `endisk up`. */
  upArgs?: readonly string[];
  /** The options of a brick that is started separately, in place of `capacity`. */
  newBrickArgs?: (number: number) => readonly string[];
  /** Additional environment variables. */
  environment?: Readonly<Record<string, string>>;
  /** The host address that portals listen on. Outside loopback, access is denied by default. */
  portalHost?: string;
  /** Runs the bricks on separate addresses. By default all of them use loopback. */
  machines?: Machines;
  /** The number of the brick that joins as a witness, if the bricks are started separately. */
  witness?: number;
  /** Opens the site ports. Other sites are told to use the same port numbers at this host. */
  siteHost?: string;
  /** The path of an `endisk`, such as another build's. Each command starts it anew. */
  program?: string;
}

export class RealCluster {
  readonly lines: string[] = [];
  /** The bricks that `callApi` tries. Null means all. */
  askedBricks: readonly number[] | null = null;
  readonly #options: RealClusterOptions;
  #folder: string | null = null;
  #ports: PortPlan | null = null;
  #up: ChildProcess | null = null;
  readonly #extra: ChildProcess[] = [];
  #killed = false;

  constructor(options: RealClusterOptions = {}) {
    this.#options = options;
  }

  /** The cluster's temporary folder, created on first use and removed by dispose(). */
  get folder(): string {
    this.#folder ??= mkdtempSync(join(tmpdir(), "endisk-real-"));
    return this.#folder;
  }

  get data(): string {
    return join(this.folder, "data");
  }

  portal(number: number): string {
    return `${this.#machines.host(number)}:${this.#ports!.portal + number - 1}`;
  }

  api(number: number): string {
    return `${this.#machines.host(number)}:${this.#ports!.api + number - 1}`;
  }

  get #program(): string {
    return this.#options.program ?? endiskPath;
  }

  get #machines(): Machines {
    return this.#options.machines ?? thisMachine;
  }

  /** What the last start of `endisk up` has printed as the way to the dashboard. */
  get dashboardLink(): string {
    return this.lines.findLast((line) => line.startsWith("Dashboard: "))!.slice(11);
  }

  brickFolder(number: number): string {
    return join(this.data, `brick-${number}`);
  }

  url(number: number, volume = "disk0"): string {
    return `iscsi://${this.portal(number)}/${targetOf(volume)}/0`;
  }

  /**
   * Starts `endisk up` and waits for its ready line; `changed` overrides options for this start.
   */
  async start(changed: RealClusterOptions = {}): Promise<void> {
    this.#ports ??= await freePorts();
    this.#killed = false;
    const options = { ...this.#options, ...changed };
    const { bricks, restart, capacity, memory, peerEncryption, volumes } = options;
    const args = ["up", "--data", this.data, "--bricks", String(bricks ?? 3)];
    const portalHost = this.#options.portalHost ?? "127.0.0.1";
    args.push("--portal", `${portalHost}:${this.#ports.portal}`, "--api", this.api(1));
    args.push("--listen", `127.0.0.1:${this.#ports.listen}`);
    args.push("--capacity", capacity ?? "4GiB");
    if (memory !== undefined) args.push("--memory", memory);
    if (peerEncryption !== undefined) args.push("--peer-encryption", peerEncryption);
    for (const volume of volumes ?? ["disk0:1TiB"]) args.push("--volume", volume);
    if (restart === false) args.push("--no-restart");
    args.push(...this.#siteArgs(1), ...(options.upArgs ?? []));
    const up = spawn(this.#program, args, { stdio: ["ignore", "pipe", "pipe"], env: this.#env() });
    this.#up = up;
    await new Promise<void>((resolve, reject) => {
      const timer = setTimeout(() => reject(this.#failure("not ready in time")), hangMsMax);
      this.#keepLines(up, (line) => {
        if (!line.startsWith("endisk ready")) return;
        clearTimeout(timer);
        resolve();
      });
      up.on("close", (code) => {
        clearTimeout(timer);
        if (this.#up === up) this.#up = null;
        reject(this.#failure(`endisk up ended with exit code ${code}`));
      });
    });
  }

  /** Gives every brick new addresses for the next start. No brick may be running. */
  async changeAddresses(): Promise<void> {
    this.#ports = await freePorts();
  }

  /** Starts each brick with `endisk brick`, not `endisk up`, and waits for full replication. */
  async startSeparately(): Promise<void> {
    this.#ports ??= await freePorts();
    const { bricks, volumes } = this.#options;
    const count = bricks ?? 3;
    const init = ["init", ...this.#newBrickArgs(1)];
    const made = await runTool(this.#program, init, { env: this.#env() });
    if (made.code !== 0) throw this.#failure(`endisk init: ${made.output}`);
    this.restartBrick(1);
    await this.waitHealthy(1);
    for (let number = 2; number <= count; number += 1) {
      await this.startBrick(number);
      // One at a time, so that DIR/brick-k gets the number k.
      await this.waitHealthy(number);
    }
    for (const volume of volumes ?? ["disk0:1TiB"]) {
      const [name, size, copies] = volume.split(":");
      const args = ["--size", size!, "--copies", copies ?? String(Math.min(2, count))];
      await this.endisk("volume", "create", name!, ...args);
      // Portals outside loopback serve only allowed initiators.
      if (this.#options.machines) await this.endisk("volume", "allow", name!, "--no-auth");
    }
    await this.waitFullyReplicated();
  }

  listen(number: number): string {
    return `${this.#machines.host(number)}:${this.#ports!.listen + number - 1}`;
  }

  siteListen(number: number): string {
    return `127.0.0.1:${this.#ports!.site + number - 1}`;
  }

  #siteArgs(number: number): string[] {
    const { siteHost } = this.#options;
    if (siteHost === undefined) return [];
    const listen = this.siteListen(number);
    return ["--site-listen", listen, "--site-advertise", listen.replace("127.0.0.1", siteHost)];
  }

  #newBrickArgs(number: number): string[] {
    const { capacity = "4GiB", newBrickArgs } = this.#options;
    return [...this.#addressArgs(number), ...(newBrickArgs?.(number) ?? ["--capacity", capacity])];
  }

  #addressArgs(number: number): string[] {
    const args = ["--data", this.brickFolder(number), "--listen", this.listen(number)];
    return [...args, "--portal", this.portal(number), "--api", this.api(number)];
  }

  #spawnBrick(number: number, args: readonly string[]): void {
    const [program, ...rest] = [...this.#machines.command(number), this.#program, "brick", ...args];
    rest.push(...this.#siteArgs(number));
    const brick = spawn(program!, rest, { stdio: ["ignore", "pipe", "pipe"], env: this.#env() });
    this.#keepLines(brick, () => {});
    this.#extra.push(brick);
  }

  #env(): NodeJS.ProcessEnv {
    const { environment } = this.#options;
    return { ...process.env, ...environment, XDG_STATE_HOME: join(this.folder, "state") };
  }

  #keepLines(child: ChildProcess, seen: (line: string) => void): void {
    for (const stream of [child.stdout, child.stderr]) {
      createInterface({ input: stream! }).on("line", (line) => {
        this.lines.push(line);
        if (this.lines.length > linesMax) this.lines.shift();
        seen(line);
      });
    }
  }

  #failure(what: string): Error {
    return new Error(`${what}; the last lines were:\n${this.lines.slice(-40).join("\n")}`);
  }

  /** Starts another brick that joins the cluster; resolves once its process is started. */
  async startBrick(number: number, through = 1): Promise<void> {
    this.#spawnBrick(number, await this.#joiningArgs(number, through));
  }

  /** Starts a joining brick that is expected to fail, and returns its exit code and output. */
  async startRefusedBrick(number: number, through = 1): Promise<ToolResult> {
    const args = ["brick", ...(await this.#joiningArgs(number, through))];
    return runTool(this.#program, args, { env: this.#env() });
  }

  /** The arguments of a joining brick. The token of an earlier attempt is reused. */
  async #joiningArgs(number: number, through: number): Promise<string[]> {
    const tokenFile = join(this.folder, `token-${number}`);
    if (!existsSync(tokenFile)) {
      writePrivateFile(tokenFile, (await this.callApi("POST /v1/join-tokens")).token);
    }
    const joining = ["--join", this.api(through), "--token-file", tokenFile];
    if (number === this.#options.witness) joining.push("--witness");
    return [...this.#newBrickArgs(number), ...joining];
  }

  /** Runs an `endisk` command on this cluster, and returns its exit code and output. */
  tryEndisk(...args: readonly string[]): Promise<ToolResult> {
    const all = [...args, "--data", this.data];
    const { program, environment } = this.#options;
    if (program === undefined && environment === undefined) return runClient(all);
    return runTool(this.#program, all, { env: this.#env() });
  }

  /** Runs an `endisk` command on this cluster; throws if it fails. */
  async endisk(...args: readonly string[]): Promise<string> {
    const result = await this.tryEndisk(...args);
    if (result.code !== 0) {
      throw this.#failure(`endisk ${args.join(" ")}: exit ${result.code}: ${result.output}`);
    }
    return result.output;
  }

  status(): Promise<Status> {
    return this.callApi("GET /v1/status");
  }

  /** Calls the API from this process; throws if the reply is a fault. */
  async callApi<Name extends RouteName>(
    route: Name,
    ...fields: FieldsOf<Name>
  ): Promise<ReplyOf<Name>> {
    const { addresses, ...found } = findCluster({ data: this.data });
    const asked = this.askedBricks?.map((number) => this.api(number)) ?? addresses;
    const reply = await apiClient({ ...found, addresses: asked })(route, ...fields);
    if (!reply.ok) throw new Error(`${reply.fault.code}: ${reply.fault.message}`);
    return reply.value;
  }

  /** Waits until every map shard is fully replicated. */
  async waitFullyReplicated(limitMs = hangMsMax): Promise<void> {
    await this.waitFor(
      "all shards whole",
      async () => {
        try {
          const { shards } = await this.callApi("GET /v1/status");
          return shards.healthy === shards.total;
        } catch {
          return false;
        }
      },
      { limitMs },
    );
  }

  /** Restarts a dead brick with `endisk brick`, as on a separate machine. */
  restartBrick(number: number, options: readonly string[] = []): void {
    this.#spawnBrick(number, ["--data", this.brickFolder(number), ...options]);
  }

  /** Starts a brick at its new addresses. `peers` are the addresses of other bricks. */
  startAtNewAddresses(number: number, peers: readonly string[]): void {
    const peerArgs = peers.flatMap((peer) => ["--peer", peer]);
    this.#spawnBrick(number, [...this.#addressArgs(number), ...peerArgs]);
  }

  #pidFile(number: number): string {
    return join(this.brickFolder(number), "brick.pid");
  }

  /** Whether the brick's process exists, even if it is frozen. */
  isRunning(number: number): boolean {
    return pidFileHolder(this.#pidFile(number)) !== null;
  }

  async waitGone(number: number, limitMs = hangMsMax): Promise<void> {
    await this.waitFor(`brick ${number} gone`, () => !this.isRunning(number), { limitMs });
  }

  /** Null while the brick has no process. */
  pidOrNull(number: number): number | null {
    return readPid(this.#pidFile(number));
  }

  pid(number: number): number {
    const pid = this.pidOrNull(number);
    if (pid === null) throw this.#failure(`brick ${number} has no process id`);
    return pid;
  }

  signal(number: number, signal: NodeJS.Signals): void {
    process.kill(this.pid(number), signal);
  }

  kill(number: number): void {
    this.signal(number, "SIGKILL");
  }

  /** Kills bricks and supervisor at the same time, so that nothing can shut down cleanly. */
  async killAll(numbers: readonly number[]): Promise<void> {
    const up = this.#up;
    const gone = new Promise<void>((resolve) => {
      if (up === null) resolve();
      else up.on("close", () => resolve());
    });
    const pids = numbers.map((number) => this.pid(number));
    this.#killed = true;
    if (up?.pid !== undefined) process.kill(up.pid, "SIGKILL");
    for (const pid of pids) process.kill(pid, "SIGKILL");
    await gone;
  }

  /** Makes the brick the gateway, with SET TARGET PORT GROUPS (SPC-4 §6.43). False if refused. */
  async moveGateway(volume: string, brick: number): Promise<boolean> {
    const [host, port] = this.portal(brick).split(":");
    const target = targetOf(volume);
    const session = await Initiator.connect({ host: host!, port: Number(port), target });
    // TEST UNIT READY takes the new session's unit attention.
    await session.command(Buffer.alloc(6), {});
    const cdb = Buffer.of(0xa4, 0x0a, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0);
    const { status } = await session.command(cdb, { write: Buffer.of(0, 0, 0, 0, 0, 0, 0, brick) });
    await session.logout();
    return status === 0;
  }

  /** Makes garbage collection begin now, as it does after a deletion, and not within minutes. */
  async hurryGarbageCollection(): Promise<void> {
    await this.callApi("POST /v1/volumes", { name: "hurry", sizeBytes: 2 ** 20 });
    await this.callApi("POST /v1/volumes/{name}/delete", { name: "hurry", now: true });
  }

  /** All metrics of one brick in Prometheus' format. */
  async metricsText(number: number): Promise<string> {
    return (await fetch(`http://${this.api(number)}/metrics`, answerWithin(hangMsMax))).text();
  }

  /** A metric of one brick, summed over its labels. */
  async metric(number: number, name: string): Promise<number> {
    let sum = Number.NaN;
    for (const line of (await this.metricsText(number)).split("\n")) {
      const match = /^([a-z_]+)(?:\{[^}]*\})? ([0-9.e+-]+)$/.exec(line);
      if (match?.[1] === name) sum = (Number.isNaN(sum) ? 0 : sum) + Number(match[2]);
    }
    return sum;
  }

  /** A metric, summed over these bricks. */
  async total(name: string, numbers: readonly number[]): Promise<number> {
    const values = await Promise.all(numbers.map((number) => this.metric(number, name)));
    return values.reduce((sum, value) => sum + value, 0);
  }

  async isHealthy(number: number): Promise<boolean> {
    return (await this.healthStatus(number)) === 200;
  }

  /** The HTTP status of /health, or null without an answer. */
  async healthStatus(number: number): Promise<number | null> {
    try {
      const reply = await fetch(`http://${this.api(number)}/health`, answerWithin(answerMsMax));
      await reply.body?.cancel();
      return reply.status;
    } catch {
      return null;
    }
  }

  async waitHealthy(number: number, limitMs = hangMsMax): Promise<void> {
    const healthy = () => this.isHealthy(number);
    await this.waitFor(`brick ${number} healthy`, healthy, {
      limitMs,
      found: () => this.#stateOfProcess(number),
    });
  }

  /** The kernel's state of the process; "T" means stopped. */
  #stateOfProcess(number: number): string {
    try {
      const stat = readFileSync(`/proc/${this.pidOrNull(number)}/stat`, "latin1");
      return `its process is in state ${stat[stat.lastIndexOf(")") + 2]}`;
    } catch {
      return "it has no process";
    }
  }

  /** Waits for a condition. After a hang, the error has the last lines of the bricks. */
  async waitFor(what: string, holds: () => boolean | Promise<boolean>, options: WaitOptions = {}) {
    const found = () => this.#failure(options.found?.() ?? "").message;
    await waitFor(what, holds, { ...options, found });
  }

  /** Waits until a brick or the supervisor has printed such a line. */
  async waitForLine(pattern: RegExp): Promise<void> {
    await this.waitFor(String(pattern), () => this.lines.some((line) => pattern.test(line)));
  }

  /** Stops cleanly and returns the exit code of `endisk up`. */
  async stop(): Promise<number | null> {
    const up = this.#up;
    this.#up = null;
    for (const brick of this.#extra) await endProcess(brick, "SIGTERM");
    if (up === null || this.#killed) return null;
    return endProcess(up, "SIGTERM");
  }

  async dispose(): Promise<void> {
    await this.stop();
    if (this.#folder !== null) rmSync(this.#folder, { recursive: true, force: true });
    this.#folder = null;
  }
}

/** A request timeout, since a frozen brick accepts connections but never answers. */
function answerWithin(limitMs: number): RequestInit {
  return { signal: AbortSignal.timeout(limitMs) };
}

export function targetOf(volume: string): string {
  return `iqn.2026-11.endisk:${volume}`;
}

async function freePorts(): Promise<PortPlan> {
  const portal = await freePortBlock();
  const [api, listen, site] = [portal + portRange, portal + 2 * portRange, portal + 3 * portRange];
  return { portal, api, listen, site };
}
