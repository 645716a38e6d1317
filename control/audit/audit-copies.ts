import { z } from "zod";
import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { type AuditFile, type AuditFiles, fileBytesMax } from "./audit-files.ts";
import { fileNameForm, isIntact } from "./audit-format.ts";

/**
 * Keeps the whole audit log on every brick. A brick sends each file that it has changed to all
 * others. After a peer has missed one, or a brick has come or gone, it offers its list of files,
 * and sends those that the peer lacks. A cluster in which nothing happens sends nothing.
 */

const offeredFilesMax = 512;
/** A request waits no longer than this for a brick to store its entry. */
export const copyMsMax = 1000;
const retryMs = 2000;

const fileName = z.string().regex(fileNameForm);
/** Lists the files of the audit log that a brick has, with their sizes. */
export const auditOfferMessage = message({
  type: 30,
  level: 1,
  request: json(z.array(z.tuple([fileName, z.int()])).max(offeredFilesMax)),
  /** The names of the files that the peer wants. */
  reply: json(z.array(fileName).max(offeredFilesMax)),
  timeoutMs: 5000,
});

/** Copies one file of the audit log to a peer. */
export const auditPutMessage = message({
  type: 31,
  level: 1,
  request: json(z.object({ name: fileName, text: z.string().max(fileBytesMax) })),
  reply: json(z.object({ isDurable: z.boolean() })),
  timeoutMs: copyMsMax,
});

export interface AuditCopiesDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly self: BrickNumber;
}

interface Peer {
  readonly boot: number;
  /** The peer may lack files that this brick has. */
  isBehind: boolean;
  /** The peer missed a file, so requests do not wait for it until it has caught up. */
  isSlow: boolean;
}

export class AuditCopies {
  readonly #deps: AuditCopiesDeps;
  readonly #files: AuditFiles;
  #peers = new Map<BrickNumber, Peer>();
  #bricks: ClusterState["bricks"] | null = null;
  readonly #worker: Worker;

  constructor(deps: AuditCopiesDeps, files: AuditFiles) {
    this.#deps = deps;
    this.#files = files;
    this.#worker = deps.workers.add("audit copies", () => this.#offerToAll(), null);
    const { calls, platform } = deps;
    calls.handle(auditOfferMessage, (offered, reply) => {
      Promise.all(offered.map(([name, sizeBytes]) => files.wants(name, sizeBytes)))
        .then((wants) => reply(offered.filter((_, at) => wants[at]).map(([name]) => name)))
        .catch((error) => platform.crash(error));
    });
    calls.handle(auditPutMessage, ({ name, text }, reply) => {
      const bytes = Buffer.from(text);
      if (bytes.length > fileBytesMax || !isIntact(bytes)) return;
      files
        .put(name, bytes)
        .then((isDurable) => reply({ isDurable }))
        .catch((error) => platform.crash(error));
    });
  }

  onState({ bricks }: ClusterState): void {
    if (bricks === this.#bricks || this.#worker.isStopped) return;
    this.#bricks = bricks;
    const before = this.#peers;
    this.#peers = new Map();
    for (const brick of Object.values(bricks)) {
      if (brick.number === this.#deps.self || !isReachable(brick)) continue;
      const known = before.get(brick.number);
      const fresh = { boot: brick.boot, isBehind: true, isSlow: false };
      this.#peers.set(brick.number, known?.boot === brick.boot ? known : fresh);
    }
    // A brick that has gone may have sent its last files to only some of the others.
    if ([...before].some(([number, peer]) => this.#peers.get(number) !== peer)) {
      for (const peer of this.#peers.values()) peer.isBehind = true;
    }
    this.#scheduleOffers();
  }

  /** Sends a changed file to every peer. Resolves when each has stored it, or has failed to. */
  async send(name: string, bytes: Buffer): Promise<void> {
    const sent = [...this.#peers].map(async ([number, peer]) => {
      if (!peer.isSlow && (await this.#put(number, name, bytes))) return;
      peer.isSlow = true;
      peer.isBehind = true;
      this.#scheduleOffers();
    });
    await Promise.all(sent);
  }

  close(): void {
    this.#worker.stop();
    this.#peers = new Map();
  }

  #scheduleOffers(): void {
    if ([...this.#peers.values()].some(({ isBehind }) => isBehind)) this.#worker.start(retryMs);
  }

  async #offerToAll(): Promise<null> {
    for (const [number, peer] of this.#peers) {
      if (!peer.isBehind || this.#peers.get(number) !== peer) continue;
      peer.isBehind = false;
      if (await this.#offer(number, await this.#files.list())) {
        peer.isSlow = false;
        this.#worker.noteProgress();
      } else {
        peer.isBehind = true;
        this.#worker.noteError(`brick ${number} does not store the audit log`);
      }
    }
    this.#scheduleOffers();
    return null;
  }

  /** Resolves to whether the peer now has all of the files. */
  async #offer(to: BrickNumber, files: readonly AuditFile[]): Promise<boolean> {
    for (let at = 0; at < files.length; at += offeredFilesMax) {
      const offered = files
        .slice(at, at + offeredFilesMax)
        .map(({ name, sizeBytes }): [string, number] => [name, sizeBytes]);
      const wanted = await this.#deps.calls.request(to, auditOfferMessage, offered);
      if (wanted === null) return false;
      for (const name of wanted) {
        const bytes = await this.#files.read(name);
        if (bytes !== null && !(await this.#put(to, name, bytes))) return false;
      }
    }
    return true;
  }

  async #put(to: BrickNumber, name: string, bytes: Buffer): Promise<boolean> {
    const reply = await this.#deps.calls.request(to, auditPutMessage, {
      name,
      text: String(bytes),
    });
    return reply?.isDurable === true;
  }
}
