/**
 * Decides which initiators may use which volumes. The portal asks at each login, and again after
 * each change; it remembers no answers. The implementation for a cluster is in tools/.
 */
export interface Authority {
  /**
   * Whether targets and access rules are known yet. Until then every login is refused for now:
   * initiators would take "not found" or "not authorized" as final.
   */
  isReady(): boolean;
  /**
   * Calls `done` once the answers include every change that was confirmed to an operator before
   * this call. With false if that cannot be known soon: the answers may then be out of date.
   */
  catchUp(done: (isCurrent: boolean) => void): void;
  /** The targets that an initiator may log in to, sorted by name, each with its LUNs. */
  targets(initiatorName: string): TargetView[];
  /** One target. "forbidden": it exists, but this initiator may not use it. */
  target(initiatorName: string, targetName: string): TargetView | "absent" | "forbidden";
  /** How a login must authenticate. `targetName` is null for a discovery session. */
  proof(initiatorName: string, targetName: string | null): Proof;
  /**
   * Whether the initiator port still looks for another volume of that name, which was deleted or
   * renamed while it used it. The new volume is not for that port at this target.
   */
  isOrphaned(initiatorPort: string, volumeName: string, targetName: string): boolean;
  /**
   * The portal that serves instead while this one drains, or null. A wildcard address stands for
   * this machine, as in `VolumeDirectory.portals`.
   */
  redirect(): { address: string } | null;
  /** Calls `listener` after each change of any of these. */
  onChange(listener: () => void): { stop(): void };
}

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
  | { readonly method: "chap"; readonly account: ChapAccount | null };

export interface ChapAccount {
  /** CHAP_N; an iSCSI name in any case. */
  readonly user: string;
  readonly secret: Buffer;
  /** The CHAP_A numbers that are accepted, strongest first (IANA ppp-numbers: 5, 6, 7, 8). */
  readonly algorithms: readonly number[];
  readonly mutual: { readonly user: string; readonly secret: Buffer } | null;
}
