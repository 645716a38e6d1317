import {
  type ClusterState,
  type VolumeRecord,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import {
  type ChapAlgorithm,
  type ChapRecord,
  chapAlgorithms,
  type SealedSecret,
} from "../../../brick/cluster/records/initiator-records.ts";
import type { ClusterSecrets } from "../../../brick/crypt/cluster-secrets.ts";
import { canonicalName } from "../../../brick/logical-unit/iscsi-name.ts";
import { targetNameOf, volumeNameOf } from "../../../brick/logical-unit/target-name.ts";
import type { Log } from "../../../brick/platform/log-levels.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { attachedHostPrefix } from "../../../control/api/attach-protocol.ts";
import {
  grantOwner,
  openSecret,
  type SecretOwner,
  secretFor,
} from "../../../control/api/secret-seal.ts";
import {
  accessRule,
  commonLuns,
  commonName,
  discoveryProof,
  initiatorOf,
  type PortalLogin,
  redirectTarget,
} from "../../../control/state/hosts/access.ts";
import { isOrphaned } from "../../../control/state/hosts/orphans.ts";
import type {
  Authority,
  Caller,
  ChapAccount,
  Proof,
  TargetView,
} from "../../../iscsi/login/authority.ts";

interface AuthorityDeps {
  readonly self: BrickNumber;
  state(): ClusterState;
  /** Whether this brick's cluster state has caught up since it started, and it is in service. */
  isReady(): boolean;
  /** Waits for the cluster state to include all commits so far. False after `withinMs`. */
  refresh(withinMs: number): Promise<boolean>;
  /** The cluster secret, which encrypts the CHAP secrets. */
  readonly secrets: ClusterSecrets;
  /** Whether this portal listens on a loopback address. */
  readonly loopback: boolean;
  readonly log: Log;
}

/** The CHAP algorithm numbers, from IANA's ppp-numbers registry. */
const chapNumbers = {
  md5: 5,
  sha1: 6,
  sha256: 7,
  "sha3-256": 8,
} as const satisfies Record<ChapAlgorithm, number>;

/** A login waits this long for current access rules. Initiators wait 15 s or more for an answer. */
const catchUpMsMax = 1000;

const noProof: Proof = { method: "none" };
/** A CHAP challenge that always fails, so that a login does not reveal which hosts are known. */
const failingProof: Proof = { method: "chap", account: null };
const failingPerTarget: Proof = { method: "chap", account: null, isPerTarget: true };

/**
 * Access control for this brick's portal: which host may use which volume, by the cluster state.
 */
export class ClusterAuthority implements Authority {
  readonly #parts: AuthorityDeps;
  readonly #listeners = new Set<() => void>();
  #seen: ClusterState | null = null;

  constructor(parts: AuthorityDeps) {
    this.#parts = parts;
  }

  /** Notifies the listeners if the new state may change access rules or the redirect. */
  onState(state: ClusterState): void {
    const seen = this.#seen;
    this.#seen = state;
    const { self } = this.#parts;
    const same =
      seen !== null &&
      seen.volumes === state.volumes &&
      seen.orphans === state.orphans &&
      seen.initiators === state.initiators &&
      seen.discoveryChap === state.discoveryChap &&
      redirectTarget(seen, self, "") === redirectTarget(state, self, "");
    if (!same) this.notify();
  }

  notify(): void {
    for (const listener of [...this.#listeners]) listener();
  }

  isReady(): boolean {
    return this.#parts.isReady();
  }

  catchUp(done: (isCurrent: boolean) => void): void {
    void this.#parts.refresh(catchUpMsMax).then(done);
  }

  targets(caller: Caller): TargetView[] {
    const state = this.#parts.state();
    const login = this.#login(caller);
    const views = Object.values(state.volumes)
      .filter((volume) => accessRule(state, volume, login) !== "refused")
      // A grant with its own secret may be that of another project, for a host of the same name.
      .filter((volume) => volume.access[login.initiator]?.secret === undefined)
      // ESXi logs in to all that it discovers, and needs one LUN number for all paths of a disk.
      .filter((volume) => (volume.access[login.initiator]?.lun ?? null) === null)
      .map(volumeView);
    const common = commonView(state, login);
    if (common.luns.size > 0) views.push(common);
    return views.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  target(caller: Caller, targetName: string): TargetView | "absent" | "forbidden" {
    const state = this.#parts.state();
    const login = this.#login(caller);
    const common = commonView(state, login);
    if (targetName === common.name) return common.luns.size > 0 ? common : "forbidden";
    const volume = volumeOf(state, targetName);
    if (volume === null) return "absent";
    return accessRule(state, volume, login) === "refused" ? "forbidden" : volumeView(volume);
  }

  proof(caller: Caller, targetName: string | null): Proof {
    const state = this.#parts.state();
    const login = this.#login(caller);
    if (targetName === null) return this.#discoveryProof(state, login);
    const volumes = volumesBehind(state, login, targetName);
    const [first] = volumes;
    const { id, secret } = first?.access[login.initiator] ?? {};
    if (secret !== undefined) return this.#grantProof(first!.uuid, login.initiator, id, secret);
    const accessRules = volumes.map((volume) => accessRule(state, volume, login));
    const isUnproven = accessRules.includes("unproven") && !accessRules.includes("proven");
    if (isUnproven) return noProof;
    // Challenge even logins that will be refused, so that they cannot probe which targets exist.
    // Only a loopback portal admits that a target is missing.
    const chap = initiatorOf(state, login)?.chap ?? null;
    if (chap !== null) return this.#account(login.initiator, chap);
    if (volumes.length === 0 && login.loopback) return noProof;
    // Such a name is random, so treating it differently reveals nothing.
    return login.initiator.startsWith(attachedHostPrefix) ? failingPerTarget : failingProof;
  }

  isOrphaned(initiatorPort: string, volumeName: string, targetName: string): boolean {
    const isByName = targetName === targetNameOf(volumeName);
    return isOrphaned(this.#parts.state(), initiatorPort, volumeName, isByName);
  }

  redirect(initiatorName: string): { address: string } | null {
    const address = redirectTarget(this.#parts.state(), this.#parts.self, initiatorName);
    return address === null ? null : { address };
  }

  onChange(listener: () => void): { stop(): void } {
    this.#listeners.add(listener);
    return { stop: () => this.#listeners.delete(listener) };
  }

  #discoveryProof(state: ClusterState, login: PortalLogin): Proof {
    switch (discoveryProof(state, login)) {
      case "none":
        return noProof;
      case "discovery":
        return this.#account(null, state.discoveryChap!);
      case "own":
        return this.#account(login.initiator, initiatorOf(state, login)!.chap!);
      case "unknown":
        return failingProof;
    }
  }

  #login({ initiatorName, isOwner }: Caller): PortalLogin {
    // An invalid initiator name matches no host, so it can use only volumes that are open to all.
    const initiator = canonicalName(initiatorName) ?? initiatorName;
    return { initiator, loopback: this.#parts.loopback && isOwner };
  }

  #account(initiator: string | null, { user, secret, weakest, mutual }: ChapRecord): Proof {
    const own = this.#open({ initiator, prover: "initiator", user }, secret);
    const back =
      mutual === null
        ? null
        : this.#open({ initiator, prover: "target", user: mutual.user }, mutual.secret);
    if (own === null || (mutual !== null && back === null)) return failingProof;
    const account: ChapAccount = {
      user,
      secret: own,
      algorithms: algorithmsFrom(weakest),
      mutual: back === null ? null : { user: mutual!.user, secret: back },
    };
    return { method: "chap", account };
  }

  #grantProof(
    uuid: string,
    user: string,
    grantId: number | undefined,
    sealed: SealedSecret,
  ): Proof {
    const secret = this.#open(grantOwner(uuid, user), sealed);
    if (secret === null) return failingPerTarget;
    const account = { user, secret, algorithms: algorithmsFrom("sha256"), mutual: null, grantId };
    return { method: "chap", account, isPerTarget: true };
  }

  #open(owner: SecretOwner, sealed: SealedSecret): Buffer | null {
    const { secrets, state } = this.#parts;
    const secret = openSecret(secretFor(secrets, state(), sealed.sealed), owner, sealed);
    if (secret === null) {
      const whose = owner.initiator ?? "discovery";
      this.#parts.log(
        `access: the secret of ${whose} was not sealed by this cluster; set it anew`,
        "error",
      );
    }
    return secret;
  }
}

/** The numbers of this CHAP algorithm and the stronger ones, strongest first. */
function algorithmsFrom(weakest: ChapAlgorithm): number[] {
  const accepted = chapAlgorithms.slice(chapAlgorithms.indexOf(weakest));
  return accepted.map((algorithm) => chapNumbers[algorithm]).reverse();
}

function volumeView(volume: VolumeRecord): TargetView {
  return { name: targetNameOf(volume.name), luns: new Map([[0, volume.name]]) };
}

function commonView(state: ClusterState, login: PortalLogin): TargetView {
  const luns = [...commonLuns(state, login)].map(([lun, { name }]) => [lun, name] as const);
  return { name: targetNameOf(commonName(state.clusterId)), luns: new Map(luns) };
}

function volumeOf(state: ClusterState, targetName: string): VolumeRecord | null {
  const name = volumeNameOf(targetName);
  return name === undefined ? null : (volumeNamed(state, name) ?? null);
}

/** A target's volumes. The multi-volume target has only those that the initiator may use. */
function volumesBehind(
  state: ClusterState,
  login: PortalLogin,
  targetName: string,
): VolumeRecord[] {
  if (targetName === targetNameOf(commonName(state.clusterId))) {
    return [...commonLuns(state, login).values()];
  }
  const volume = volumeOf(state, targetName);
  return volume === null ? [] : [volume];
}
