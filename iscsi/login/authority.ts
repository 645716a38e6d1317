import { unguessableSecretBytes } from "../wire/limits.ts";
import type { LoginIdentity } from "./login-request.ts";

/**
 * Decides which initiators may use which volumes. The portal caches nothing: it queries at each
 * login and again after each change. The implementation for a cluster is in tools/.
 */
export interface Authority {
  /**
   * Whether targets and access rules are known, and this brick can serve. If not, sessions end,
   * and logins get a retryable refusal: initiators would take "not found" as final.
   */
  isReady(): boolean;
  /**
   * Calls `done(true)` once the access rules include every change acknowledged to an operator
   * before this call. Calls `done(false)` if that cannot be confirmed soon: the rules may be stale.
   */
  catchUp(done: (isCurrent: boolean) => void): void;
  /** The targets that an initiator may discover, sorted by name, each with its LUNs. */
  targets(caller: Caller): TargetView[];
  /** Looks up a target. Returns "forbidden" if it exists but this initiator may not use it. */
  target(caller: Caller, targetName: string): TargetView | "absent" | "forbidden";
  /** How a login must authenticate. `targetName` is null for a discovery session. */
  proof(caller: Caller, targetName: string | null): Proof;
  /**
   * Whether the initiator port has lost a volume by a forced command, and would take this one for
   * the disk that it knew. Such a port may not use the volume through this target.
   */
  isOrphaned(initiatorPort: string, volumeName: string, targetName: string): boolean;
  /**
   * The portal to which a host is redirected while this one drains, or null. A wildcard address
   * stands for this machine, as in `VolumeDirectory.portals`.
   */
  redirect(initiatorName: string): { address: string } | null;
  /** Calls `listener` after each change to targets, access rules or the redirect. */
  onChange(listener: () => void): { stop(): void };
}

/** What is known of an initiator before it authenticates. */
export type Caller = Pick<LoginIdentity, "initiatorName" | "isOwner">;

/** A target as one initiator sees it: LUN -> volume name. LUN 0 may be missing. */
export interface TargetView {
  readonly name: string;
  readonly luns: ReadonlyMap<number, string>;
}

/**
 * "none": no authentication is needed. An unknown initiator gets `account: null`: its CHAP exchange
 * runs to the end like any other, and fails.
 */
export type Proof =
  | { readonly method: "none" }
  | {
      readonly method: "chap";
      readonly account: ChapAccount | null;
      /** Set if the name has a secret for each target, so that failures are counted for each. */
      readonly isPerTarget?: true;
    };

export interface ChapAccount {
  /** CHAP_N. If it is an iSCSI name, it is compared case-insensitively. */
  readonly user: string;
  readonly secret: Buffer;
  /** The CHAP_A numbers that are accepted, strongest first (IANA ppp-numbers: 5, 6, 7, 8). */
  readonly algorithms: readonly number[];
  readonly mutual: { readonly user: string; readonly secret: Buffer } | null;
  /** Set if the secret is that of one grant. It then proves nothing about the initiator's name. */
  readonly grantId?: number | undefined;
}

/** The id of the grant whose own secret the proof asks for, if it is such a proof. */
export function grantIdOf(proof: Proof): number | undefined {
  return proof.method === "chap" ? proof.account?.grantId : undefined;
}

/** Whether guessing is hopeless at any rate, so that the right response need never be delayed. */
export function hasUnguessableSecret(proof: Proof): boolean {
  return proof.method === "chap" && (proof.account?.secret.length ?? 0) >= unguessableSecretBytes;
}
