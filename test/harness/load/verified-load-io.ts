import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../brick/platform/prng.ts";
import { hangMsMax } from "../wait-io.ts";
import { type CommandResult, Initiator, transferCdb } from "./initiator-io.ts";
import { SectorHistory } from "./sector-history.ts";
import { readTag, taggedSectorBytes, tagSectors } from "./sector-tags.ts";

/**
 * Random reads and writes of tagged sectors. Remembers which writes were acknowledged, reconnects
 * to other portals when needed, and checks all data that it reads.
 */

export interface LoadOptions {
  /** "HOST:PORT" of each portal, tried in turn when a connection is lost. */
  portals: readonly string[];
  target: string;
  areaBytes: number;
  /** The offset in the volume of the range under test. */
  offsetBytes?: number;
  /** If set, the tested range is split into pieces this far apart, to cover many shards. */
  strideBytes?: number;
  depth: number;
  seed: number;
  /** Rate limit. By default there is none. */
  commandsPerSecond?: number;
  /** Command sizes, each picked with equal probability. */
  sizesBytes?: readonly number[];
  readShare?: number;
  lun?: number;
  /** Fail over after a portal has been silent this long. By default the load keeps waiting. */
  silentMsMax?: number;
  /** Repeats a command after BUSY or TASK SET FULL, as hosts do. It counts as one long command. */
  repeatsBusy?: boolean;
  /** The initial content of the tested range. With "zeros", unwritten sectors are checked too. */
  start?: "zeros" | "anything";
  log?: (line: string) => void;
}

export interface LoadReport {
  writes: number;
  reads: number;
  writtenBytes: number;
  /** Bytes that were read and checked. */
  checkedBytes: number;
  /** Lost connections and failed logins. */
  disconnects: number;
  /** Commands that ended with a status other than GOOD, by status and sense. */
  refusals: Record<string, number>;
  /** Longest time without a successful command. */
  longestPauseMs: number;
  longestCommandMs: number;
  /** Descriptions of wrong data. */
  violations: string[];
}

const sizesDefault = [512, 1024, 4096, 4096, 4096, 8192, 16_384, 65_536, 131_072, 262_144];
/** The size of each piece when the tested range is spread out. No command spans two pieces. */
const pieceBytes = 512 * 1024;
const violationsMax = 20;
const reconnectPauseMs = 100;
const verifyBytes = 256 * 1024;
const verifyAttemptsMax = 300;

const goodStatus = 0;
const checkCondition = 2;
/** BUSY and TASK SET FULL (SAM-5 §5.3.1). */
const busyStatuses = [0x08, 0x28];

export class VerifiedLoad {
  readonly #options: LoadOptions;
  readonly #prng: Prng;
  readonly #run: number;
  readonly #history: SectorHistory;
  /** Sectors with a command in flight. */
  readonly #busy: Uint8Array;
  /** When each command in flight was sent, by its first sector. */
  readonly #sentMs = new Map<number, number>();
  readonly #firstSector: number;
  readonly report: LoadReport = {
    writes: 0,
    reads: 0,
    writtenBytes: 0,
    checkedBytes: 0,
    disconnects: 0,
    refusals: {},
    longestPauseMs: 0,
    longestCommandMs: 0,
    violations: [],
  };
  #portals: readonly string[];
  #portalNext = 0;
  #portal: string | null = null;
  #session: Initiator | null = null;
  #connecting: Promise<Initiator | null> | null = null;
  #writeNext = 1;
  #turnMs = 0;
  #succeededMs = 0;
  #stopping = false;
  #workers: Promise<void>[] = [];

  constructor(options: LoadOptions) {
    this.#options = options;
    this.#portals = options.portals;
    this.#prng = new Prng(options.seed);
    this.#run = options.seed >>> 0;
    const sectors = options.areaBytes / taggedSectorBytes;
    this.#history = new SectorHistory(sectors, options.start);
    this.#busy = new Uint8Array(sectors);
    this.#firstSector = (options.offsetBytes ?? 0) / taggedSectorBytes;
  }

  start(): void {
    this.#stopping = false;
    this.#succeededMs = performance.now();
    this.#workers = Array.from({ length: this.#options.depth }, () => this.#work());
  }

  /** The longest I/O stall or command latency since the last call, including current ones. */
  takePauseMs(): number {
    const { report } = this;
    const presentMs = performance.now() - Math.min(this.#succeededMs, ...this.#sentMs.values());
    const pauseMs = Math.max(report.longestPauseMs, report.longestCommandMs, presentMs);
    report.longestPauseMs = 0;
    report.longestCommandMs = 0;
    return pauseMs;
  }

  /** Portal of the current session. */
  get portal(): string | null {
    return this.#session?.isLost === false ? this.#portal : null;
  }

  /** Waits for commands in flight, then stops. */
  async stop(): Promise<LoadReport> {
    this.#stopping = true;
    await Promise.all(this.#workers);
    this.#session?.destroy();
    this.#session = null;
    return this.report;
  }

  /** Uses these portals from the next login on; `drop` closes the current connection. */
  usePortals(portals: readonly string[], options?: { drop: boolean }): void {
    this.#portals = portals;
    this.#portalNext = 0;
    if (options?.drop) this.#session?.destroy();
  }

  /** Resolves after this many more commands; false on timeout. */
  async progress(commands: number, waitMsMax = hangMsMax): Promise<boolean> {
    const goal = this.report.reads + this.report.writes + commands;
    const until = performance.now() + waitMsMax;
    while (this.report.reads + this.report.writes < goal) {
      if (performance.now() > until) return false;
      await sleep(20);
    }
    return true;
  }

  async #work(): Promise<void> {
    while (!this.#stopping) {
      await this.#turn();
      const session = await this.#connected();
      // No portal accepted the login, or the connection was lost at once.
      if (session === null || session.isLost) {
        await sleep(reconnectPauseMs);
        continue;
      }
      const range = this.#pickRange();
      if (range === null) {
        await sleep(1);
        continue;
      }
      const [first, count] = range;
      this.#busy.fill(1, first, first + count);
      try {
        if (this.#prng.chance(this.#options.readShare ?? 0.3)) {
          await this.#read(session, first, count);
        } else {
          await this.#write(session, first, count);
        }
      } finally {
        this.#busy.fill(0, first, first + count);
      }
    }
  }

  /** Waits for the rate limit. Time lost in a pause is not made up with a burst. */
  async #turn(): Promise<void> {
    const { commandsPerSecond } = this.#options;
    if (commandsPerSecond === undefined) return;
    const nowMs = performance.now();
    this.#turnMs = Math.max(nowMs, this.#turnMs + 1000 / commandsPerSecond);
    if (this.#turnMs > nowMs) await sleep(this.#turnMs - nowMs);
  }

  /** The current session or a new one; null if no portal accepts the login. */
  async #connected(): Promise<Initiator | null> {
    if (this.#session !== null && !this.#session.isLost) return this.#session;
    this.#connecting ??= this.#connect().finally(() => {
      this.#connecting = null;
    });
    return this.#connecting;
  }

  async #connect(): Promise<Initiator | null> {
    if (this.#session !== null) this.report.disconnects += 1;
    this.#session = null;
    const address = this.#portals[this.#portalNext++ % this.#portals.length]!;
    const colon = address.lastIndexOf(":");
    try {
      const session = await Initiator.connect({
        host: address.slice(0, colon),
        port: Number(address.slice(colon + 1)),
        target: this.#options.target,
        isid: this.#options.seed,
        lun: this.#options.lun ?? 0,
        ...(this.#options.silentMsMax !== undefined && {
          silentMsMax: this.#options.silentMsMax,
          loginMsMax: this.#options.silentMsMax,
        }),
      });
      this.#session = session;
      this.#portal = address;
      return session;
    } catch (error) {
      this.#options.log?.(`load: ${(error as Error).message}`);
      return null;
    }
  }

  #pickRange(): [number, number] | null {
    const size = this.#prng.pick(this.#options.sizesBytes ?? sizesDefault) / taggedSectorBytes;
    for (let attempt = 0; attempt < 16; attempt += 1) {
      const first = this.#prng.between(0, this.#history.sectors - size);
      if (this.#crossesPiece(first, size)) continue;
      if (!this.#busy.subarray(first, first + size).includes(1)) return [first, size];
    }
    return null;
  }

  #crossesPiece(first: number, count: number): boolean {
    if (this.#options.strideBytes === undefined) return false;
    const sectors = pieceBytes / taggedSectorBytes;
    return Math.floor(first / sectors) !== Math.floor((first + count - 1) / sectors);
  }

  /** The byte offset in the volume of a sector of the tested range. */
  #offsetOf(sector: number): number {
    const at = sector * taggedSectorBytes;
    const { offsetBytes = 0, strideBytes = pieceBytes } = this.#options;
    return offsetBytes + Math.floor(at / pieceBytes) * strideBytes + (at % pieceBytes);
  }

  async #write(session: Initiator, first: number, count: number): Promise<void> {
    const write = this.#writeNext++;
    const data = Buffer.allocUnsafe(count * taggedSectorBytes);
    tagSectors(data, this.#run, write, this.#firstSector + first);
    const result = await this.#command(session, "write", first, count, data);
    if (result?.status === goodStatus) {
      this.#history.acknowledged(first, count, write);
      this.report.writes += 1;
      this.report.writtenBytes += data.length;
    } else {
      this.#history.unanswered(first, count, write);
    }
  }

  async #read(session: Initiator, first: number, count: number): Promise<void> {
    const result = await this.#command(session, "read", first, count);
    if (result?.status !== goodStatus) return;
    this.report.reads += 1;
    this.#check(first, result.data);
  }

  #check(first: number, data: Buffer): void {
    this.report.checkedBytes += data.length;
    for (let at = 0; at < data.length; at += taggedSectorBytes) {
      const sector = first + at / taggedSectorBytes;
      const found = readTag(data, at, this.#run, this.#firstSector + sector);
      const violation = this.#history.observed(sector, found);
      if (violation !== null && this.report.violations.length < violationsMax) {
        this.report.violations.push(violation);
      }
    }
  }

  /** Returns null if the connection was lost. */
  async #command(
    session: Initiator,
    operation: "read" | "write",
    first: number,
    count: number,
    data?: Buffer,
  ): Promise<CommandResult | null> {
    const bytes = count * taggedSectorBytes;
    const offset = this.#offsetOf(first);
    const startedMs = performance.now();
    this.#sentMs.set(first, startedMs);
    try {
      const send = () =>
        session.command(
          transferCdb(operation, offset, bytes),
          data === undefined ? { readBytes: bytes } : { write: data },
        );
      let result = await send();
      while (this.#options.repeatsBusy && busyStatuses.includes(result.status)) {
        if (performance.now() - startedMs > hangMsMax) break;
        await sleep(reconnectPauseMs);
        result = await send();
      }
      if (result.status === goodStatus) this.#succeeded(startedMs);
      else this.#refused(result);
      return result;
    } catch {
      return null;
    } finally {
      this.#sentMs.delete(first);
    }
  }

  #succeeded(startedMs: number): void {
    const nowMs = performance.now();
    const { report } = this;
    report.longestPauseMs = Math.max(report.longestPauseMs, nowMs - this.#succeededMs);
    report.longestCommandMs = Math.max(report.longestCommandMs, nowMs - startedMs);
    this.#succeededMs = nowMs;
  }

  #refused(result: CommandResult): void {
    // Ignore the POWER ON unit attention that every new session gets. Count all others.
    if (result.status === checkCondition && result.sense === "6/29/00") return;
    const name =
      result.status === checkCondition ? `sense ${result.sense}` : `status ${result.status}`;
    this.report.refusals[name] = (this.report.refusals[name] ?? 0) + 1;
  }

  /** Writes the whole tested range once, in order. The load must be stopped. */
  async fill(): Promise<void> {
    const step = verifyBytes / taggedSectorBytes;
    const session = await this.#connected();
    if (session === null) throw new Error(`no login at ${this.#portals}`);
    // TEST UNIT READY takes the new session's unit attention.
    await session.command(Buffer.alloc(6), {});
    let next = 0;
    const writeOn = async () => {
      while (next < this.#history.sectors) {
        const first = next;
        next += step;
        await this.#write(session, first, Math.min(step, this.#history.sectors - first));
      }
    };
    await Promise.all(Array.from({ length: this.#options.depth }, writeOn));
  }

  /** Reads and checks the whole tested range through one portal. Returns all violations. */
  async verify(portal: string): Promise<string[]> {
    this.usePortals([portal], { drop: true });
    this.#succeededMs = performance.now();
    const step = verifyBytes / taggedSectorBytes;
    for (let first = 0; first < this.#history.sectors; first += step) {
      await this.#verifyRange(first, Math.min(step, this.#history.sectors - first));
    }
    this.#session?.destroy();
    this.#session = null;
    return this.report.violations;
  }

  async #verifyRange(first: number, count: number): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      const session = await this.#connected();
      const result = session && (await this.#command(session, "read", first, count));
      if (result?.status === goodStatus) {
        this.#check(first, result.data);
        return;
      }
      if (attempt >= verifyAttemptsMax) {
        this.report.violations.push(`sectors ${first} to ${first + count - 1} cannot be read`);
        return;
      }
      await sleep(reconnectPauseMs);
    }
  }

  get writtenSectors(): number {
    return this.#history.written();
  }
}
