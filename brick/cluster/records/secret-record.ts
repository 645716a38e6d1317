import type { BrickNumber } from "../../sizes.ts";

/**
 * What the cluster state knows about the cluster's secret and its rotation. It names a secret only
 * by its id (crypt/cluster-secrets.ts). control/node/secret-rotation.ts describes the steps.
 */
export interface SecretRecord {
  /** The id of the secret in force. Empty until the first rotation. */
  readonly id: string;
  /** When that secret came into force, by the leader's wall clock; 0 for the first one. */
  readonly rotatedMs: number;
  /** A rotation whose new secret is not in force yet. */
  readonly rotation: Rotation | null;
  /** The previous secret, sealed under the one in force, while records are still sealed with it. */
  readonly previous: string | null;
  /** Bricks that have the secret in force, but may still accept the previous one. */
  readonly unconfirmed: readonly BrickNumber[];
  /** Bricks that were not given the secret in force, and have not returned with it. */
  readonly leftOut: readonly BrickNumber[];
  /** Bricks that were removed as lost while they had the secret in force. */
  readonly exposedBy: readonly BrickNumber[];
  /** A brick has shown the recovery key of the secret in force. */
  readonly isKeyShown?: true;
}

export interface Rotation {
  /** The bricks that the admin has left out. */
  readonly without: readonly BrickNumber[];
  /** Set if the API tokens that were made with the cluster's secret end with it. */
  readonly revokesTokens?: true;
  /** The id of the new secret. Empty until the leader has drawn one. */
  readonly id: string;
  /** The bricks that the new secret is handed to. */
  readonly recipients: readonly BrickNumber[];
}

const firstSecret: SecretRecord = {
  id: "",
  rotatedMs: 0,
  rotation: null,
  previous: null,
  unconfirmed: [],
  leftOut: [],
  exposedBy: [],
};

export function secretOf(state: { readonly secret?: SecretRecord }): SecretRecord {
  return state.secret ?? firstSecret;
}

/** Whether a rotation has begun, and the old secret may still open something. */
export function isRotating({ rotation, previous, unconfirmed }: SecretRecord): boolean {
  return rotation !== null || previous !== null || unconfirmed.length > 0;
}
