import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { CipherSource } from "../../crypt/volume-cipher.ts";
import { isRekeyWanted, sanitizeWhole } from "../../logical-unit/sanitize.ts";
import type { UnitChange } from "../../logical-unit/unit-changes.ts";
import { pauseFor } from "../../platform/pause.ts";
import type { Platform } from "../../platform/platform.ts";
import { GiB, grainBytes, MiB } from "../../sizes.ts";
import type { Gateway } from "../gateway/gateway.ts";
import type { Attachments } from "./attachments.ts";

/** Each step of a sanitize erases a hundredth of the volume, within these bounds. */
const stepBytesMin = 64 * MiB;
const stepBytesMax = 64 * GiB;
/** Progress is saved in the cluster state at most this often, and in steps of at least 1 %. */
const progressEveryMs = 300;
const progressStep = Math.ceil(sanitizeWhole / 100);
const retryMs = 500;

/**
 * Sanitizes the volumes that are served here and whose unit record asks for it, by unmapping them
 * from front to end. The gateway that takes a volume over continues from the recorded progress;
 * erasing a part twice does no harm. Errors are retried, so a sanitize never fails.
 *
 * A cryptographic erase first gives the volume a new key. Once everything is unmapped, all bricks
 * of the cluster destroy the old key, and only then is the sanitize over. The unit record says
 * which of these steps are done.
 */
export class Sanitizer {
  readonly #platform: Platform;
  readonly #attachments: Attachments;
  readonly #keys: CipherSource;
  readonly #state: () => ClusterState;
  readonly #submit: (uuid: string, change: UnitChange) => Promise<{ ok: boolean }>;
  readonly #running = new Set<string>();

  constructor(deps: {
    platform: Platform;
    attachments: Attachments;
    keys: CipherSource;
    state: () => ClusterState;
    submit: (uuid: string, change: UnitChange) => Promise<{ ok: boolean }>;
  }) {
    this.#platform = deps.platform;
    this.#attachments = deps.attachments;
    this.#keys = deps.keys;
    this.#state = deps.state;
    this.#submit = deps.submit;
  }

  onState(state: ClusterState): void {
    for (const [uuid, unit] of Object.entries(state.units)) {
      if (unit.sanitize?.state !== "running" || this.#running.has(uuid)) continue;
      // Attach the volume if needed: a sanitize continues even when no initiator is connected.
      const place = this.#attachments.locateOrAttach(uuid);
      if (place !== null && "gateway" in place) void this.#run(uuid, place.gateway);
    }
  }

  /** The saved progress, or null if the sanitize is over or this gateway has ended. */
  #progress(uuid: string, gateway: Gateway): number | null {
    const sanitize = this.#state().units[uuid]?.sanitize;
    if (gateway.attached.isEnded() || sanitize?.state !== "running") return null;
    return sanitize.progress;
  }

  async #run(uuid: string, gateway: Gateway): Promise<void> {
    this.#running.add(uuid);
    const { clock } = this.#platform;
    const pause = () => pauseFor(clock, retryMs);
    let notedMs = Number.NEGATIVE_INFINITY;
    let noted = this.#progress(uuid, gateway) ?? 0;
    const wholeGrains = gateway.attached.record.sizeBytes / grainBytes;
    let atBytes = Math.floor((noted / sanitizeWhole) * wholeGrains) * grainBytes;
    while (this.#progress(uuid, gateway) !== null) {
      const { sizeBytes } = gateway.attached.record;
      if (!(await this.#isRekeyed(uuid, gateway))) {
        await pause();
        continue;
      }
      if (atBytes >= sizeBytes) {
        if (!(await this.#isKeyGone(uuid))) {
          await pause();
          continue;
        }
        const ended = await this.#submit(uuid, { type: "sanitizeEnd", ok: true });
        if (!ended.ok) await pause();
        continue;
      }
      const lengthBytes = Math.min(stepOf(sizeBytes), sizeBytes - atBytes);
      const erased = await gateway.erase(atBytes, lengthBytes);
      if (!erased.ok) {
        await pause();
        continue;
      }
      atBytes += lengthBytes;
      const part = Math.floor((atBytes / sizeBytes) * sanitizeWhole);
      const progress = Math.min(sanitizeWhole - 1, part);
      if (progress - noted < progressStep || clock.nowMs() - notedMs < progressEveryMs) continue;
      notedMs = clock.nowMs();
      noted = progress;
      await this.#submit(uuid, { type: "sanitizeProgress", progress });
    }
    this.#running.delete(uuid);
    // Check again: the volume may have been reattached to this brick while the sanitize ran.
    this.onState(this.#state());
  }

  /** Makes the new key if the sanitize needs one; true once the volume has it. */
  async #isRekeyed(uuid: string, gateway: Gateway): Promise<boolean> {
    if (!isRekeyWanted(this.#state().units[uuid]?.sanitize)) return true;
    await this.#keys.rekey(gateway.attached.record);
    // Wait until this brick's copy of the cluster state shows the new key.
    return !isRekeyWanted(this.#state().units[uuid]?.sanitize);
  }

  async #isKeyGone(uuid: string): Promise<boolean> {
    const retired = this.#state().units[uuid]?.sanitize?.retiredKey;
    return retired === undefined || (await this.#keys.isGone(retired));
  }
}

function stepOf(sizeBytes: number): number {
  const bytes = Math.min(stepBytesMax, Math.max(stepBytesMin, sizeBytes / 100));
  return Math.ceil(bytes / grainBytes) * grainBytes;
}
