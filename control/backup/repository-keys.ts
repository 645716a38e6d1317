import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { RepositoryRecord } from "../../brick/cluster/records/backups.ts";
import type { KeyService } from "../../brick/crypt/key-service.ts";
import { nonceBytes } from "../../brick/crypt/master-key.ts";
import {
  openRepository,
  type RepositorySecrets,
  sealRepository,
} from "../../brick/crypt/repository-box.ts";

export interface RepositoryKeysDeps {
  readonly keys: KeyService;
  state(): ClusterState;
  /** Returns cryptographically secure random bytes. */
  random(bytes: number): Buffer;
}

/** Encrypts and decrypts the secrets of repositories with this brick's data keys. */
export class RepositoryKeys {
  readonly #deps: RepositoryKeysDeps;

  constructor(deps: RepositoryKeysDeps) {
    this.#deps = deps;
  }

  /** Returns the address and the decrypted secrets, or null if this brick lacks the key. */
  accessTo(repository: SealedRepository): RepositoryAccess | null {
    const { address, endpoint, region, sealed } = repository;
    const key = this.#deps.keys.keyring.keyOf(repository.keyDomain);
    const secrets = key === null ? null : openRepository(key, this.#owner(repository), sealed);
    const { clusterId } = this.#deps.state();
    return secrets === null ? null : { address, endpoint, region, clusterId, ...secrets };
  }

  /** Encrypts the secrets for the cluster state. Returns null if this brick lacks the key. */
  seal(
    repository: Pick<RepositoryRecord, "id" | "keyDomain">,
    secrets: RepositorySecrets,
  ): string | null {
    const key = this.#deps.keys.keyring.keyOf(repository.keyDomain);
    if (key === null) return null;
    return sealRepository(key, this.#owner(repository), secrets, this.#deps.random(nonceBytes));
  }

  #owner({ id }: Pick<RepositoryRecord, "id">): { clusterId: string; id: string } {
    return { clusterId: this.#deps.state().clusterId, id };
  }
}

/** A repository's address and encrypted credentials: all that a brick with the key needs. */
export type SealedRepository = Pick<
  RepositoryRecord,
  "id" | "address" | "endpoint" | "region" | "brick" | "keyDomain" | "sealed"
>;
