import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { TimerHandle } from "../../brick/platform/platform.ts";
import type { AuditEntry } from "../api/resources/audit-resources.ts";
import { timeOf } from "../api/resources/fields.ts";
import { AuditCopies, type AuditCopiesDeps, copyMsMax } from "./audit-copies.ts";
import { type AuditFile, AuditFiles, fileBytesMax } from "./audit-files.ts";
import {
  encodeAuditFile,
  fileNameText,
  headerBytes,
  linesOf,
  type Share,
  seriesOf,
} from "./audit-format.ts";
import { type AuditDraft, AuditRepeats, gatherMs } from "./audit-repeats.ts";

/**
 * The audit log says who signed in, changed something, read a snapshot or was refused. It is too
 * large for the cluster state, must work without a quorum, and strangers must not cause Raft
 * entries. So it bypasses Raft: the brick that takes a request adds the entry to a file of its own,
 * and copies that file to the other bricks. Each file has one writer, so copies never conflict.
 */

const dayMs = 24 * 3_600_000;
/** A request waits no longer for its entry: for the round in progress, and then for its own. */
const storeMsMax = 2 * copyMsMax;
/** Open files are in memory. Beyond this, the one that has been idle longest is closed. */
const openFilesMax = 128;

interface AuditLogDeps extends AuditCopiesDeps {
  readonly boot: number;
  state(): ClusterState;
}

export interface AuditQuery {
  readonly sinceMs: number;
  /** The id of the last entry of the page before. */
  readonly after?: string | undefined;
  readonly newestFirst: boolean;
  readonly limit: number;
  /** Absent: all entries. */
  readonly matches?: ((entry: AuditEntry) => boolean) | undefined;
}

/** The file to which this brick adds the entries of one series. */
interface OpenFile {
  readonly name: string;
  readonly firstMs: number;
  lastMs: number;
  lines: string;
  sizeBytes: number;
}

export class AuditLog {
  readonly #deps: AuditLogDeps;
  readonly #files: AuditFiles;
  readonly #copies: AuditCopies;
  readonly #repeats = new AuditRepeats();
  readonly #open = new Map<string, OpenFile>();
  readonly #changed = new Set<OpenFile>();
  /** The shares that were full at their last entry. */
  readonly #closed = new Set<Share>();
  #entries = 0;
  #stored: Promise<void> = Promise.resolve();
  #countsTimer: TimerHandle | null = null;

  constructor(deps: AuditLogDeps) {
    this.#deps = deps;
    this.#files = new AuditFiles(deps.platform, () => deps.state().clusterTimeMs);
    this.#copies = new AuditCopies(deps, this.#files);
  }

  onState(state: ClusterState): void {
    this.#copies.onState(state);
  }

  /** Resolves when the bricks that answer have stored the entry. It never fails a request. */
  async record(draft: AuditDraft): Promise<void> {
    const { clock } = this.#deps.platform;
    this.#countsTimer ??= clock.after(gatherMs, () => void this.#recordCounts());
    if (this.#repeats.admit(draft, clock.wallMs())) await this.#store([draft]);
  }

  /** One page of this brick's copy. It reads only the files that may have entries of that page. */
  async read(query: AuditQuery): Promise<{ items: AuditEntry[]; next?: string }> {
    const { sinceMs, after, newestFirst, limit, matches = () => true } = query;
    // Multiplying by `order` makes times ascend in the order of the page.
    const order = newestFirst ? -1 : 1;
    const startOf = (file: AuditFile) => order * (newestFirst ? file.lastMs : file.firstMs);
    const endOf = (file: AuditFile) => order * (newestFirst ? file.firstMs : file.lastMs);
    const placeOf = (id: string) => order * Number.parseInt(id, 10);
    const compare = (a: string, b: string) => order * (Number(a > b) - Number(a < b));
    const files = (await this.#files.list())
      .filter((file) => file.lastMs >= sinceMs && (!after || endOf(file) >= placeOf(after)))
      .sort((a, b) => startOf(a) - startOf(b));
    const isWanted = ({ id, at }: AuditEntry) =>
      Date.parse(at) >= sinceMs && (!after || compare(id, after) > 0);
    let found: AuditEntry[] = [];
    for (const file of files) {
      if (found.length > limit && startOf(file) > placeOf(found[limit]!.id)) break;
      const bytes = await this.#files.read(file.name);
      if (bytes === null) continue;
      const entries = linesOf(bytes).map((line) => JSON.parse(line) as AuditEntry);
      found = [...found, ...entries.filter(isWanted).filter(matches)]
        .sort((a, b) => compare(a.id, b.id))
        .slice(0, limit + 1);
    }
    const items = found.slice(0, limit);
    return found.length > limit ? { items, next: items.at(-1)!.id } : { items };
  }

  async close(): Promise<void> {
    this.#copies.close();
    await this.#recordCounts();
  }

  #recordCounts(): Promise<void> {
    this.#countsTimer?.cancel();
    this.#countsTimer = null;
    return this.#store(this.#repeats.takeCounts());
  }

  /** Entries that arrive while files are being stored are stored together, in the next round. */
  async #store(drafts: readonly AuditDraft[]): Promise<void> {
    if (drafts.length === 0) return;
    const { platform } = this.#deps;
    for (const draft of drafts) this.#append(draft);
    this.#stored = this.#stored
      .then(() => this.#storeChanged())
      .catch((error) => platform.crash(error));
    const waited = Promise.withResolvers<void>();
    const timer = platform.clock.after(storeMsMax, waited.resolve);
    await Promise.race([this.#stored, waited.promise]);
    timer.cancel();
  }

  async #storeChanged(): Promise<void> {
    const changed = [...this.#changed];
    this.#changed.clear();
    for (const { name, lastMs, lines } of changed) {
      const bytes = encodeAuditFile(lastMs, lines);
      await Promise.all([this.#files.put(name, bytes), this.#copies.send(name, bytes)]);
    }
  }

  #append(draft: AuditDraft): void {
    const { platform, self: brick, boot } = this.#deps;
    const { role = "stranger" } = draft;
    const project = role === "operator" ? draft.project : undefined;
    const share = project === undefined ? role : "project";
    if (this.#files.isClosed(share)) {
      if (!this.#closed.has(share))
        platform.log(`audit log: the share of ${share}s is full`, "warn");
      this.#closed.add(share);
      return;
    }
    this.#closed.delete(share);
    const atMs = Math.floor(platform.clock.wallMs());
    this.#entries += 1;
    const number = this.#entries;
    const id = [String(atMs).padStart(14, "0"), brick, boot, String(number).padStart(9, "0")];
    const line = `${JSON.stringify({ id: id.join("-"), at: timeOf(atMs), brick, ...draft })}\n`;
    const lineBytes = Buffer.byteLength(line);
    const series = seriesOf({ share, project });
    let file = this.#open.get(series);
    if (file === undefined || !hasSpace(file, atMs, lineBytes)) {
      const clusterMs = this.#deps.state().clusterTimeMs;
      const name = fileNameText({ firstMs: atMs, share, project, brick, boot, number, clusterMs });
      file = { name, firstMs: atMs, lastMs: atMs, lines: "", sizeBytes: headerBytes };
    }
    this.#open.delete(series);
    this.#open.set(series, file);
    if (this.#open.size > openFilesMax) this.#open.delete(this.#open.keys().next().value!);
    file.lastMs = Math.max(file.lastMs, atMs);
    file.lines += line;
    file.sizeBytes += lineBytes;
    this.#changed.add(file);
  }
}

function hasSpace({ firstMs, sizeBytes }: OpenFile, atMs: number, lineBytes: number): boolean {
  return atMs >= firstMs && atMs < firstMs + dayMs && sizeBytes + lineBytes <= fileBytesMax;
}
