import {
  brickOf,
  type ClusterState,
  isReachable,
  isRemoved,
  keptVolumes,
  type VolumeRecord,
} from "../cluster/cluster-state.ts";
import { areTogether } from "../cluster/placement/failure-domain.ts";
import type { Owned } from "../cluster/records/projects.ts";
import { pauseFor } from "../platform/pause.ts";
import { isNoSpace, type Platform } from "../platform/platform.ts";
import type { Worker, Workers } from "../platform/workers.ts";
import type { Calls } from "../rpc/calls.ts";
import type { BrickNumber } from "../sizes.ts";
import {
  isRetired,
  keepers,
  keepersNeeded,
  liveKeys,
  type WantedKey,
  wantedKey,
} from "./key-domains.ts";
import { keyGetMessage, keyGoneMessage, keyPutMessage, openKey, sealKey } from "./key-messages.ts";
import type { Keyring } from "./keyring.ts";
import { keyCheckOf, nonceBytes } from "./master-key.ts";
import { type CipherSource, VolumeCipher } from "./volume-cipher.ts";
import { dataKeyBytes, isDataKey } from "./xts.ts";

export type KeyCommand =
  | ({ readonly type: "reserveKeyDomain"; readonly uuid: string; readonly check: string } & Owned)
  | { readonly type: "rekeyVolume"; readonly uuid: string; readonly keyDomain: number };

type Submitted =
  | { readonly ok: true; readonly value: number }
  | { readonly ok: false; readonly fault: { readonly code: string; readonly message: string } };

export interface KeyServiceDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly keyring: Keyring;
  /** The secret that encrypts keys in transit between bricks. */
  clusterSecret(): Buffer;
  random(bytes: number): Buffer;
  state(): ClusterState;
  submit(command: KeyCommand): Promise<Submitted>;
  /** Called when more volumes may have become ready to be served. */
  changed(): void;
}

export type NewKey =
  { readonly ok: true; readonly domain: number } | { readonly ok: false; readonly reason: string };

const retryMs = 100;
/** Pause before the next try to fetch a missing key or to destroy a retired one. */
const reconcileRetryMs = 500;
/** A key is reported missing only after this long: a restarted brick needs time to fetch it. */
const reportLackingAfterMs = 5000;
/** How long to try to store a new key on all reachable bricks before settling for a quorum. */
const distributeMsMax = 5000;

/**
 * Encrypted volumes and repositories need their keys on every brick, and a destroyed key must be
 * gone from all of them. This service makes and distributes new keys, fetches missing ones and
 * destroys retired ones. The control plane knows only each key's number and check value
 * (key-domains.ts).
 */
export class KeyService implements CipherSource {
  readonly #deps: KeyServiceDeps;
  /** Serializes changes to the keyring. */
  #turn: Promise<unknown> = Promise.resolve();
  readonly #worker: Worker;
  /** True once the leader has reported that this brick was removed. */
  #left = false;
  #lackingSinceMs: number | null = null;

  constructor(deps: KeyServiceDeps) {
    this.#deps = deps;
    this.#worker = deps.workers.add("keys", () => this.#reconcile(), null);
    const { calls } = deps;
    calls.handle(keyPutMessage, ({ domain, sealed }, reply) =>
      this.#receiveKey(domain, sealed).then(reply),
    );
    calls.handle(keyGetMessage, ({ domain }, reply, from) =>
      reply({ sealed: this.#answerGet(from, domain) }),
    );
    calls.handle(keyGoneMessage, ({ domain }, reply) => this.#destroyIfRetired(domain).then(reply));
  }

  /** Volumes whose keys this brick lacks, while it is a member of the cluster. */
  get lackingVolumes(): readonly VolumeRecord[] {
    const missing = new Set(this.#missingKeys.map(({ domain }) => domain));
    if (missing.size === 0) return [];
    return keptVolumes(this.#deps.state()).filter(
      ({ keyDomain }) => keyDomain !== undefined && missing.has(keyDomain),
    );
  }

  /** The live keys that this brick lacks; none if it is not a member of the cluster. */
  get #missingKeys(): readonly WantedKey[] {
    const { keyring, state, self } = this.#deps;
    if (this.#hasLeft || !keepers(state()).some(({ number }) => number === self)) return [];
    return liveKeys(state()).filter(({ domain }) => keyring.keyOf(domain) === null);
  }

  /** How many volumes lack their keys here. Reports 0 until keys have been missing for a while. */
  get lackingLong(): number {
    const sinceMs = this.#lackingSinceMs;
    if (sinceMs === null) return 0;
    const lasts = this.#deps.platform.clock.nowMs() - sinceMs >= reportLackingAfterMs;
    return lasts ? this.#lacking : 0;
  }

  get #lacking(): number {
    return this.lackingVolumes.length;
  }

  get keyring(): Keyring {
    return this.#deps.keyring;
  }

  // The `CipherSource` interface.

  isReady(volume: VolumeRecord): boolean {
    if (volume.keyDomain === undefined) return true;
    // Keys that were retired while this brick was down must be destroyed first.
    return this.hasKey(volume) && !this.#hasRetired();
  }

  hasKey({ keyDomain }: VolumeRecord): boolean {
    return keyDomain === undefined || this.#deps.keyring.xtsOf(keyDomain) !== null;
  }

  cipherOf({ keyDomain }: VolumeRecord): VolumeCipher | null {
    if (keyDomain === undefined) return null;
    const xts = this.#deps.keyring.xtsOf(keyDomain);
    return xts === null ? null : new VolumeCipher(keyDomain, xts);
  }

  /** Gives the volume a new key. Its old key is retired when this resolves true. */
  async rekey(volume: VolumeRecord): Promise<boolean> {
    const made = await this.make(volume.uuid, volume.copies, volume.project);
    if (!made.ok) return false;
    const { uuid } = volume;
    const done = await this.#deps.submit({ type: "rekeyVolume", uuid, keyDomain: made.domain });
    return done.ok;
  }

  /** Whether every brick has destroyed its copy of the retired key number `domain`. */
  async isGone(domain: number): Promise<boolean> {
    return this.#isGoneAt(
      domain,
      keepers(this.#deps.state()).map(({ number }) => number),
    );
  }

  /** Like `isGone` for reachable bricks only. Retries until true, or returns false on timeout. */
  async goneWhereReachable(domain: number, timeMsMax: number): Promise<boolean> {
    const { clock } = this.#deps.platform;
    const untilMs = clock.nowMs() + timeMsMax;
    for (;;) {
      const reachable = keepers(this.#deps.state()).filter((brick) => isReachable(brick));
      if (
        await this.#isGoneAt(
          domain,
          reachable.map(({ number }) => number),
        )
      )
        return true;
      if (clock.nowMs() >= untilMs || this.#worker.isStopped) return false;
      await pauseFor(this.#deps.platform.clock, retryMs);
    }
  }

  /** Creates a new numbered key for a volume, and stores it durably on enough bricks. */
  async make(uuid: string, copies: number, project?: string): Promise<NewKey> {
    const { submit, state } = this.#deps;
    const all = keepers(state());
    const down = all.filter((brick) => !isReachable(brick)).map(({ number }) => `brick ${number}`);
    const needed = keepersNeeded(all.length, copies);
    if (all.length - down.length < needed) {
      const are = down.length === 1 ? "is" : "are";
      const reason = `its key must first be stored on ${needed} bricks, but ${down.join(" and ")} ${are} down`;
      return { ok: false, reason };
    }
    const key = this.#newKey();
    const check = keyCheckOf(key, state().clusterId, uuid);
    const reserved = await submit({ type: "reserveKeyDomain", uuid, check, project });
    if (!reserved.ok) return { ok: false, reason: reserved.fault.message };
    const domain = reserved.value;
    const shortage = await this.#distribute({ domain, uuid, check }, key, copies);
    key.fill(0);
    if (shortage === null) return { ok: true, domain };
    return { ok: false, reason: `its key cannot be stored on enough bricks: ${shortage}` };
  }

  // Reacting to changes of the cluster state.

  onState(_state: ClusterState): void {
    this.#worker.wake();
  }

  /** This brick was removed from the cluster and must destroy its keys. */
  leave(): void {
    if (this.#hasLeft) return;
    this.#left = true;
    this.#worker.wake();
  }

  get #hasLeft(): boolean {
    return this.#left || isRemoved(this.#deps.state(), this.#deps.self);
  }

  /** Destroys retired keys and fetches missing ones. Tries again later if some are left. */
  async #reconcile(): Promise<number | null> {
    const { keyring, state } = this.#deps;
    for (const domain of keyring.domains) {
      if (this.#mustGo(domain)) await this.#destroyIfRetired(domain);
    }
    const missing = liveKeys(state()).filter(({ domain }) => keyring.keyOf(domain) === null);
    if (!this.#hasLeft) for (const wanted of missing) await this.#fetch(wanted);
    if (this.#lacking === 0) this.#lackingSinceMs = null;
    else this.#lackingSinceMs ??= this.#deps.platform.clock.nowMs();
    if (this.lackingLong > 0) this.#worker.noteError("a volume's key cannot be fetched or stored");
    return this.#missingKeys.length > 0 || this.#hasRetired() ? reconcileRetryMs : null;
  }

  /** Whether this brick must destroy the key: it is retired, or the brick has left the cluster. */
  #mustGo(domain: number): boolean {
    return isRetired(this.#deps.state(), domain) || this.#hasLeft;
  }

  #hasRetired(): boolean {
    return this.#deps.keyring.domains.some((domain) => this.#mustGo(domain));
  }

  async #fetch(wanted: WantedKey): Promise<void> {
    const { calls, self, state, clusterSecret } = this.#deps;
    for (const { number } of keepers(state()).filter((brick) => isReachable(brick))) {
      if (number === self || this.#worker.isStopped) continue;
      const reply = await calls.request(number, keyGetMessage, { domain: wanted.domain });
      if (!reply?.sealed) continue;
      const address = { clusterId: state().clusterId, domain: wanted.domain, to: self };
      const key = openKey(clusterSecret(), address, reply.sealed);
      if (key !== null && (await this.#keep(wanted.domain, key))) return;
    }
  }

  // Changes of the keyring.

  /** Stores the key if it matches the cluster state's check value. True once it is durable. */
  #keep(domain: number, key: Buffer): Promise<boolean> {
    return this.#inTurn(async () => {
      const { keyring, state } = this.#deps;
      const wanted = wantedKey(state(), domain);
      if (wanted === null || this.#hasLeft) return false;
      if (keyCheckOf(key, state().clusterId, wanted.uuid) !== wanted.check) return false;
      if (keyring.keyOf(domain) === null) {
        await keyring.put(domain, Buffer.from(key));
        this.#worker.noteProgress();
        this.#deps.changed();
      }
      // If the key was retired while it was being stored, destroy the new file.
      if (this.#mustGo(domain)) this.#worker.wake();
      return true;
    });
  }

  /** Destroys the domain's key if it is retired. Resolves to true once the key is gone. */
  #destroyIfRetired(domain: number): Promise<boolean> {
    return this.#inTurn(async () => {
      const { keyring } = this.#deps;
      if (!this.#mustGo(domain)) return false;
      if (keyring.has(domain)) {
        await keyring.destroy(domain);
        if (!this.#hasRetired()) this.#deps.changed();
      }
      return true;
    });
  }

  /** Runs keyring changes one at a time. A full disk yields false; other errors stop the brick. */
  #inTurn(action: () => Promise<boolean>): Promise<boolean> {
    const run = async (): Promise<boolean> => {
      if (this.#worker.isStopped) return false;
      try {
        return await action();
      } catch (error) {
        if (isNoSpace(error)) return false;
        return this.#deps.platform.crash(error);
      }
    };
    const turn = this.#turn.then(run);
    this.#turn = turn;
    return turn;
  }

  // Exchanging keys with other bricks.

  /** Sends a new key to all reachable bricks. Returns null on success, else the reason. */
  async #distribute(wanted: WantedKey, key: Buffer, copies: number): Promise<string | null> {
    const { clock } = this.#deps.platform;
    const { self, state } = this.#deps;
    const untilMs = clock.nowMs() + distributeMsMax;
    const stored = new Set<BrickNumber>();
    for (;;) {
      const all = keepers(state()).map(({ number }) => number);
      const asked = all.filter((number) => {
        return !stored.has(number) && (number === self || isReachable(brickOf(state(), number)));
      });
      await Promise.all(
        asked.map(async (number) => {
          if (await this.#sendKey(number, wanted.domain, key)) stored.add(number);
        }),
      );
      const storedCount = all.filter((number) => stored.has(number)).length;
      const needed = keepersNeeded(all.length, copies);
      const allStored = asked.every((number) => stored.has(number));
      // A majority could be on a single machine, so also require two failure domains.
      const isApart = !areTogether(state(), [...stored], 2);
      const isLate = clock.nowMs() >= untilMs;
      if (storedCount >= needed && (allStored || (isLate && isApart))) return null;
      if (isLate || this.#worker.isStopped) {
        return storedCount < needed
          ? `${storedCount} of ${needed} have it`
          : "only one failure domain has it";
      }
      await pauseFor(this.#deps.platform.clock, retryMs);
    }
  }

  #sendKey(to: BrickNumber, domain: number, key: Buffer): Promise<boolean> {
    const { self, state, clusterSecret, random } = this.#deps;
    if (to === self) return this.#keep(domain, key);
    const address = { clusterId: state().clusterId, domain, to };
    const sealed = sealKey(clusterSecret(), address, key, random(nonceBytes));
    return this.#deps.calls.request(to, keyPutMessage, { domain, sealed }).then(Boolean);
  }

  async #isGoneAt(domain: number, bricks: readonly BrickNumber[]): Promise<boolean> {
    const answers = bricks.map((number) => {
      if (number === this.#deps.self) return this.#destroyIfRetired(domain);
      return this.#deps.calls.request(number, keyGoneMessage, { domain });
    });
    return (await Promise.all(answers)).every((gone) => gone);
  }

  async #receiveKey(domain: number, sealed: string): Promise<boolean> {
    const { self, state, clusterSecret } = this.#deps;
    // This brick's cluster state does not have the key's number yet. The sender will retry.
    if (domain >= state().keyDomainNext) return false;
    const address = { clusterId: state().clusterId, domain, to: self };
    const key = openKey(clusterSecret(), address, sealed);
    return key !== null && this.#keep(domain, key);
  }

  #answerGet(to: BrickNumber, domain: number): string | null {
    const { keyring, state, clusterSecret, random } = this.#deps;
    const key = keyring.keyOf(domain);
    const keeps = keepers(state()).some(({ number }) => number === to);
    if (key === null || !keeps || wantedKey(state(), domain) === null) return null;
    const address = { clusterId: state().clusterId, domain, to };
    return sealKey(clusterSecret(), address, key, random(nonceBytes));
  }

  #newKey(): Buffer {
    for (;;) {
      const key = this.#deps.random(dataKeyBytes);
      if (isDataKey(key)) return key;
    }
  }
}
