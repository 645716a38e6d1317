import { type ClusterState, isHeld, volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import {
  endsByClose,
  holderPortOf,
  holdersOf,
  mayBeReconnect,
} from "../../brick/cluster/holders.ts";
import { initiatorNameOf } from "../../brick/logical-unit/iscsi-name.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Hold, Holds, SessionEnd, VolumeUse } from "../../brick/volume/holds.ts";
import type { CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";
import {
  holderRefusal,
  mayHold,
  type SessionChange,
  sessionChangesMax,
} from "../state/hosts/holder-commands.ts";

/**
 * Keeps the holders in the cluster state equal to the sessions of this brick's portal. It compares
 * the two after each change of either, which also covers an upgrade and the return from an outage.
 *
 * Hosts decide how often they log in, so the commands are paced, and each carries all that has
 * changed meanwhile. A session waits for none of them if its port holds the volume at any portal.
 */

/** After a burst, a brick commits at most one command in this time. */
export const reportEveryMs = 50;
export const reportBurst = 64;
const retryMs = 250;
/** Further ports of one host at one volume share one holder, which has only the host's name. */
const portsPerHostMax = 32;

interface HoldKeeperDeps {
  readonly clock: Clock;
  readonly self: BrickNumber;
  readonly boot: number;
  state(): ClusterState;
  submit(command: Command): Promise<CommandResult>;
}

/** The sessions that one holder stands for. It stays until the end of the last one is reported. */
interface Entry {
  readonly uuid: string;
  readonly port: string;
  readonly uses: Set<VolumeUse>;
  /** The end of the last session. Null while there is one. */
  end: SessionChange | null;
  isReported: boolean;
  /** What the table `holders` says of it. */
  seen: { holders: ClusterState["holders"]; isRecorded: boolean; isConnected: boolean } | null;
}

export class HoldKeeper implements Holds {
  readonly #deps: HoldKeeperDeps;
  /** By volume and host, then by port. */
  readonly #entries = new Map<string, Map<string, Entry>>();
  readonly #waiting = new Map<Hold, () => void>();
  #isCheckDue = false;
  #isBusy = false;
  /** The version of the state that has the last report. */
  #version = 0;
  #nextReportMs = Number.NEGATIVE_INFINITY;

  constructor(deps: HoldKeeperDeps) {
    this.#deps = deps;
  }

  refusal(use: VolumeUse): string | null {
    const state = this.#deps.state();
    const volume = volumeByUuid(state, use.uuid);
    return volume === undefined ? null : holderRefusal(state, volume, this.#portOf(use));
  }

  begin(use: VolumeUse, onRecorded: () => void): Hold {
    const [{ uuid }, port] = [use, this.#portOf(use)];
    const ofHost = this.#entries.get(keyOf(uuid, port)) ?? new Map<string, Entry>();
    const fresh = { uuid, port, uses: new Set<VolumeUse>(), isReported: false, seen: null };
    const entry: Entry = ofHost.get(port) ?? { ...fresh, end: null };
    this.#entries.set(keyOf(uuid, port), ofHost.set(port, entry));
    entry.uses.add(use);
    entry.end = null;
    this.#checkSoon();
    const hold: Hold = {
      isRecorded: () => {
        if (!entry.uses.has(use)) return false;
        const state = this.#deps.state();
        if (!hasFeature(state, "holders") || seenIn(state, entry, this.#deps.self).isRecorded) {
          return true;
        }
        this.#waiting.set(hold, onRecorded);
        return false;
      },
      end: (how) => {
        this.#waiting.delete(hold);
        this.#end(entry, use, how === "closed" && !endsByClose(use.initiatorPort) ? "lost" : how);
      },
    };
    return hold;
  }

  onState(): void {
    if (this.#entries.size > 0) this.#checkSoon();
  }

  #portOf({ uuid, initiatorPort }: VolumeUse): string {
    const [port, host] = [holderPortOf(initiatorPort), initiatorNameOf(initiatorPort)];
    const ports = new Set(this.#entries.get(keyOf(uuid, port))?.keys());
    for (const holder of holdersOf(this.#deps.state(), uuid)) {
      if (initiatorNameOf(holder.port) === host) ports.add(holder.port);
    }
    return ports.has(port) || ports.size < portsPerHostMax ? port : host;
  }

  #end(entry: Entry, use: VolumeUse, is: SessionEnd): void {
    const { uuid, port, uses } = entry;
    uses.delete(use);
    if (uses.size > 0) return;
    entry.end = { uuid, port, name: use.name, is };
    const holders = holdersOf(this.#deps.state(), uuid);
    const isKnown = holders.some((holder) => keyOf(uuid, holder.port) === keyOf(uuid, port));
    if (entry.isReported || isKnown) this.#checkSoon();
    else this.#remove(entry);
  }

  #remove({ uuid, port }: Entry): void {
    const ofHost = this.#entries.get(keyOf(uuid, port))!;
    ofHost.delete(port);
    if (ofHost.size === 0) this.#entries.delete(keyOf(uuid, port));
  }

  #checkSoon(): void {
    if (this.#isCheckDue) return;
    this.#isCheckDue = true;
    this.#deps.clock.soon(() => {
      this.#isCheckDue = false;
      for (const [hold, onRecorded] of [...this.#waiting]) {
        if (hold.isRecorded() && this.#waiting.delete(hold)) onRecorded();
      }
      void this.#report();
    });
  }

  async #report(): Promise<void> {
    const { clock, self: brick, boot, submit } = this.#deps;
    const by = { brick, boot };
    const state = this.#deps.state();
    if (this.#isBusy || state.version < this.#version) return;
    if (!hasFeature(state, "holders") || !isHeld(state, by)) return;
    const due = this.#dueIn(state);
    if (due.size === 0) return;
    this.#isBusy = true;
    for (const entry of due.keys()) entry.isReported = true;
    const earliestMs = clock.nowMs() - reportBurst * reportEveryMs;
    this.#nextReportMs = Math.max(this.#nextReportMs, earliestMs) + reportEveryMs;
    const result = await submit({ type: "noteSessions", by, changes: [...due.values()] });
    if (result.ok) {
      this.#version = result.value;
      for (const [entry, change] of due) if (entry.end === change) this.#remove(entry);
    }
    clock.after(result.ok ? Math.max(0, this.#nextReportMs - clock.nowMs()) : retryMs, () => {
      this.#isBusy = false;
      this.#checkSoon();
    });
  }

  #dueIn(state: ClusterState): Map<Entry, SessionChange> {
    const due = new Map<Entry, SessionChange>();
    for (const ofHost of this.#entries.values()) {
      for (const entry of ofHost.values()) {
        const { uuid, port, uses, end } = entry;
        if (end === null && seenIn(state, entry, this.#deps.self).isConnected) continue;
        const opened = [...uses].map(({ name }) => ({ uuid, port, name, is: "open" as const }));
        const change = end ?? opened.find((open) => mayHold(state, open));
        if (change !== undefined) due.set(entry, change);
        if (due.size === sessionChangesMax) return due;
      }
    }
    return due;
  }
}

function keyOf(uuid: string, port: string): string {
  return `${uuid} ${initiatorNameOf(port)}`;
}

/** Every command of a host asks this, so the answer is kept until the table changes. */
function seenIn(state: ClusterState, entry: Entry, brick: BrickNumber) {
  if (entry.seen !== null && entry.seen.holders === state.holders) return entry.seen;
  const host = initiatorNameOf(entry.port);
  const found = holdersOf(state, entry.uuid).filter(
    ({ port }) => port.startsWith(host) && mayBeReconnect(port, entry.port),
  );
  const isConnected = found.some(
    (holder) =>
      holder.port === entry.port && holder.brick === brick && holder.awaySinceMs === undefined,
  );
  entry.seen = { holders: state.holders, isRecorded: found.length > 0, isConnected };
  return entry.seen;
}
