import type { Platform } from "../../brick/platform/platform.ts";
import type { RaftPort } from "../raft/raft-port.ts";
import type { CommandResult } from "../state/command-result.ts";
import {
  type CommandId,
  decodeEnvelope,
  type Envelope,
  encodeEnvelope,
} from "../state/commands.ts";

/** A proposal still undecided after this time is submitted again, under the same id. */
const fateWaitMs = 5000;

/**
 * The leader's commands in flight through Raft, each tracked until it is applied here. All entries
 * are proposed through this class. Each is first decoded, as every brick will decode it after the
 * commit, and refused if that fails.
 */
export class Proposals {
  readonly #platform: Platform;
  readonly #raft: () => RaftPort;
  readonly #waiting = new Map<string, ((result: CommandResult | null) => void)[]>();

  constructor(platform: Platform, raft: () => RaftPort) {
    this.#platform = platform;
    this.#raft = raft;
  }

  /** Null if this brick is not, or no longer, the leader. The command may or may not be applied. */
  propose(envelope: Envelope): Promise<CommandResult | null> {
    const payload = encodeEnvelope(envelope);
    const readBack = decodeEnvelope(payload);
    if (!readBack.ok) {
      const { message } = readBack.fault;
      return Promise.resolve({ ok: false, fault: { code: "bad_value", message } });
    }
    const { promise, resolve } = Promise.withResolvers<CommandResult | null>();
    const key = keyOf(envelope.id!);
    const waiting = this.#waiting.get(key);
    if (waiting !== undefined) {
      waiting.push(resolve);
      return promise;
    }
    this.#waiting.set(key, [resolve]);
    const timer = this.#platform.clock.after(fateWaitMs, () => this.#settle(key, null));
    void this.#raft()
      .propose(payload)
      .then((proposed) => {
        if (!proposed.ok) this.#settle(key, null);
      });
    void promise.then(() => timer.cancel());
    return promise;
  }

  applied(id: CommandId, result: CommandResult): void {
    this.#settle(keyOf(id), result);
  }

  close(): void {
    for (const key of [...this.#waiting.keys()]) this.#settle(key, null);
  }

  #settle(key: string, result: CommandResult | null): void {
    const waiting = this.#waiting.get(key) ?? [];
    this.#waiting.delete(key);
    for (const resolve of waiting) resolve(result);
  }
}

function keyOf({ brick, boot, sequence }: CommandId): string {
  return `${brick}.${boot}.${sequence}`;
}
