/** What the cluster state knows about initiators and their credentials. */

/** An initiator and what it must prove (RFC 7143 §12.1.3, CHAP). */
export interface InitiatorRecord {
  /** iSCSI name, lower case. */
  readonly name: string;
  /** null: it is known by its name alone. */
  readonly chap: ChapRecord | null;
}

export interface ChapRecord {
  /** CHAP_N that the initiator sends: an iSCSI name in any case, other names byte for byte. */
  readonly user: string;
  readonly secret: SealedSecret;
  /** The weakest algorithm that is accepted. */
  readonly weakest: ChapAlgorithm;
  /** What the target proves in return, when the initiator asks for it. */
  readonly mutual: { readonly user: string; readonly secret: SealedSecret } | null;
}

/** A secret, encrypted for the state (control/api/secret-seal.ts). */
export interface SealedSecret {
  /** Encrypted with a key of the cluster secret; hex digits. */
  readonly sealed: string;
  /** 32 hex digits that are equal for equal secrets, so that reuse can be refused. */
  readonly fingerprint: string;
}

/** Weakest first. */
export const chapAlgorithms = ["md5", "sha1", "sha256", "sha3-256"] as const;
export type ChapAlgorithm = (typeof chapAlgorithms)[number];
