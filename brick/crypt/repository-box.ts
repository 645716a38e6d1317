import type { RepositoryAccess } from "../backup/store/repository-access.ts";
import { nonceBytes, open, seal, sealingKey } from "./master-key.ts";

/**
 * The secrets of a repository as the cluster state keeps them: base64 of nonce[12], sealed JSON and
 * tag[16]. Each repository has a data key, which bricks keep like those of encrypted volumes. So a
 * stolen disk does not reveal the secrets unless the brick's master key was stolen with it.
 */

export type RepositorySecrets = Pick<
  RepositoryAccess,
  "accessKeyId" | "secretAccessKey" | "ca" | "identity" | "isEncrypted"
>;

/** The associated data of the encryption, which binds the secrets to one repository. */
export interface RepositoryOwner {
  readonly clusterId: string;
  /** The repository's id. */
  readonly id: string;
}

/** Encrypts a repository's secrets. `nonce` must be fresh random bytes. */
export function sealRepository(
  dataKey: Buffer,
  owner: RepositoryOwner,
  secrets: RepositorySecrets,
  nonce: Buffer,
): string {
  const { accessKeyId, secretAccessKey, ca, identity, isEncrypted } = secrets;
  const content = Buffer.from(
    JSON.stringify({ accessKeyId, secretAccessKey, ca, identity, isEncrypted }),
  );
  const sealed = seal(sealingKey(dataKey, "repository"), nonce, ownerBytes(owner), content);
  return Buffer.concat([nonce, sealed]).toString("base64");
}

/** Decrypts a repository's secrets. Null if the key is wrong or they belong to another one. */
export function openRepository(
  dataKey: Buffer,
  owner: RepositoryOwner,
  box: string,
): RepositorySecrets | null {
  const bytes = Buffer.from(box, "base64");
  if (bytes.length < nonceBytes) return null;
  const nonce = bytes.subarray(0, nonceBytes);
  const sealed = bytes.subarray(nonceBytes);
  const content = open(sealingKey(dataKey, "repository"), nonce, ownerBytes(owner), sealed);
  return content === null ? null : JSON.parse(content.toString("utf8"));
}

function ownerBytes({ clusterId, id }: RepositoryOwner): Buffer {
  return Buffer.from(JSON.stringify(["endisk repository 1", clusterId, id]));
}
