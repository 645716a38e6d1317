import type { Made } from "./accounts.ts";
import type { Owned } from "./projects.ts";

/** What the cluster state knows about initiators and their credentials. */

/** An initiator and its CHAP credentials (RFC 7143 §12.1.3). */
export interface InitiatorRecord extends Owned {
  /** iSCSI name, lower case. */
  readonly name: string;
  /** Null if the initiator is identified by its name alone. */
  readonly chap: ChapRecord | null;
}

/** A grant: the right of one host to use one volume. */
export interface AccessRecord {
  /**
   * The version of the cluster state in which it was made. A session lasts only as long as the
   * grant with this id, so it also ends if its host is denied and allowed again at once.
   */
  readonly id?: number;
  /**
   * The volume's LUN for this initiator in the cluster's common target, or null if it is not
   * exported there. The volume is always LUN 0 of its own target as well.
   */
  readonly lun: number | null;
  /** No other host has access, or can be given it. */
  readonly exclusive?: true;
  readonly readOnly?: true;
  /**
   * The CHAP secret of this grant alone. Any project can make such a grant for any name, so it has
   * nothing to do with a host record of that name.
   */
  readonly secret?: SealedSecret;
  readonly note?: string;
}

/** It lets one host register itself for a volume. Its secret follows from the cluster secret. */
export interface AttachTokenRecord extends Made, Owned {
  /** The volume. The token is void if the volume has left `project`. */
  readonly uuid: string;
  /** In cluster time. */
  readonly expiresMs: number;
}

export interface ChapRecord {
  /** The CHAP user name (CHAP_N). Compared exactly, except that iSCSI names ignore case. */
  readonly user: string;
  readonly secret: SealedSecret;
  /** The weakest algorithm that is accepted. */
  readonly weakest: ChapAlgorithm;
  /** The target's credentials for mutual CHAP, used when the initiator requests it. */
  readonly mutual: { readonly user: string; readonly secret: SealedSecret } | null;
}

/** A secret, encrypted for storage in the cluster state (control/api/secret-seal.ts). */
export interface SealedSecret {
  /** Hex digits, encrypted with a key derived from the cluster secret. */
  readonly sealed: string;
  /** A fingerprint (32 hex digits) that detects when the same secret is used twice. */
  readonly fingerprint: string;
}

/** Weakest first. */
export const chapAlgorithms = ["md5", "sha1", "sha256", "sha3-256"] as const;
export type ChapAlgorithm = (typeof chapAlgorithms)[number];
