import type { Host } from "../../brick/host/host.ts";
import type { RaftPort } from "../raft/raft-port.ts";
import type { CommandResult } from "../state/command-result.ts";
import {
  type CommandId,
  decodeEnvelope,
  type Envelope,
  encodeEnvelope,
} from "../state/commands.ts";

/** A proposal whose fate is not known by then is submitted again, under the same id. */
const fateWaitMs = 5000;

/**
 * Commands in flight through Raft, at the leader: each waits until it is applied here. Nothing else
 * proposes entries. Each is decoded first, as every brick will decode it once it is committed, and
 * refused if that fails.
 */
export class Proposals {
  readonly #host: Host;
  readonly #raft: () => RaftPort;
  readonly #waiting = new Map<string, ((result: CommandResult | null) => void)[]>();

  constructor(host: Host, raft: () => RaftPort) {
    this.#host = host;
    this.#raft = raft;
  }

  /**
   * null: this brick does not lead or has lost the lead, and the command may or may not be applied.
   */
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
    const timer = this.#host.clock.after(fateWaitMs, () => this.#settle(key, null));
    this.#raft()
      .propose(payload)
      .then((proposed) => {
        if (!proposed.ok) this.#settle(key, null);
      });
    promise.then(() => timer.cancel());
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
