import { createHmac, hkdfSync } from "node:crypto";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { CertificateRecord } from "../../brick/cluster/records/accounts.ts";
import type { ChapRecord, SealedSecret } from "../../brick/cluster/records/initiator-records.ts";
import type { ReceiverSettings } from "../../brick/cluster/records/receivers.ts";
import { secretOf } from "../../brick/cluster/records/secret-record.ts";
import type { SiteRecord } from "../../brick/cluster/records/sites.ts";
import {
  type ClusterSecrets,
  secretIdDigits,
  secretIdOf,
} from "../../brick/crypt/cluster-secrets.ts";
import { openWithNonce, sealWithNonce } from "../../brick/crypt/master-key.ts";

/**
 * Encrypts ("seals") the secrets in the cluster state with AES-256-GCM, under a key derived from
 * the cluster secret, so that Raft's log, its snapshots and the API do not reveal them. Every brick
 * can decrypt them, because CHAP needs the plain secret on the target.
 *
 * A sealed text begins with the id of its cluster secret, so that a rotation can find what it has
 * yet to seal anew.
 */

export const sealIvBytes = 12;

const fingerprintBytes = 16;

/** A secret's owner. It is AES-GCM associated data, so the secret decrypts for no other owner. */
export interface SecretOwner {
  /** The initiator's iSCSI name, or null for the cluster's discovery credentials. */
  readonly initiator: string | null;
  /** The side that authenticates with the secret. */
  readonly prover: "initiator" | "target";
  /** The CHAP user name (CHAP_N) of that side. */
  readonly user: string;
  /** The uuid of the volume, if the secret is that of one grant. */
  readonly volume?: string;
}

/** The owner of a grant's own secret. Its CHAP user is the host's iSCSI name. */
export function grantOwner(volume: string, host: string): SecretOwner {
  return { initiator: host, prover: "initiator", user: host, volume };
}

/** Encrypts a CHAP secret. `iv` must be fresh random bytes. */
export function sealSecret(
  clusterSecret: Buffer,
  owner: SecretOwner,
  secret: Buffer,
  iv: Buffer,
): SealedSecret {
  const sealed = seal(clusterSecret, "seal", ownerBytes(owner), secret, iv);
  return { sealed, fingerprint: fingerprintOf(clusterSecret, secret) };
}

/** Decrypts a CHAP secret. Null if it was encrypted by another cluster or for another owner. */
export function openSecret(
  clusterSecret: Buffer,
  owner: SecretOwner,
  { sealed }: SealedSecret,
): Buffer | null {
  return open(clusterSecret, "seal", ownerBytes(owner), sealed);
}

/** Encrypts a certificate's private key (PEM), so that it decrypts only with the same chain. */
export function sealCertificateKey(
  clusterSecret: Buffer,
  { chain, key }: { chain: string; key: string },
  iv: Buffer,
): string {
  return seal(clusterSecret, "certificate", Buffer.from(chain), Buffer.from(key), iv);
}

export function openCertificateKey(
  clusterSecret: Buffer,
  { chain, sealedKey }: CertificateRecord,
): string | null {
  const key = open(clusterSecret, "certificate", Buffer.from(chain), sealedKey);
  return key === null ? null : key.toString("utf8");
}

/** Encrypts the secret of a pairing, so that it decrypts only for the site with this id. */
export function sealSiteSecret(
  clusterSecret: Buffer,
  id: string,
  secret: Buffer,
  iv: Buffer,
): string {
  return seal(clusterSecret, "site", Buffer.from(id), secret, iv);
}

export function openSiteSecret(clusterSecret: Buffer, { id, sealed }: SiteRecord): Buffer | null {
  return open(clusterSecret, "site", Buffer.from(id), sealed);
}

/** Encrypts the URL or password of the receiver of notifications with this id. */
export function sealReceiverSecret(
  clusterSecret: Buffer,
  id: string,
  secret: string,
  iv: Buffer,
): string {
  return seal(clusterSecret, "receiver", Buffer.from(id), Buffer.from(secret), iv);
}

export function openReceiverSecret(
  clusterSecret: Buffer,
  { id, sealed }: ReceiverSettings,
): string | null {
  return open(clusterSecret, "receiver", Buffer.from(id), sealed)?.toString("utf8") ?? null;
}

/** Encrypts the previous cluster secret under the one that replaces it. */
export function sealPrevious(clusterSecret: Buffer, previous: Buffer, iv: Buffer): string {
  return seal(clusterSecret, "previous", Buffer.alloc(0), previous, iv);
}

/** The cluster secret to seal with. This brick may not have made it its current one yet. */
export function secretInForce(secrets: ClusterSecrets, state: ClusterState): Buffer {
  return secrets.withId(secretOf(state).id);
}

/** The secret that the one in force has replaced, as long as the state keeps it. */
export function previousSecret(secrets: ClusterSecrets, state: ClusterState): Buffer {
  const inForce = secretInForce(secrets, state);
  return open(inForce, "previous", Buffer.alloc(0), secretOf(state).previous ?? "") ?? inForce;
}

/** The cluster secret that opens a sealed text of this state. */
export function secretFor(secrets: ClusterSecrets, state: ClusterState, sealed: string): Buffer {
  const isNew = sealed.startsWith(secretOf(state).id);
  return isNew ? secretInForce(secrets, state) : previousSecret(secrets, state);
}

/** The two secrets of a rotation, and a source of fresh random bytes. */
export interface Resealing {
  readonly from: Buffer;
  readonly to: Buffer;
  random(bytes: number): Buffer;
}

/** Seals the credentials of a host, or of discovery if `initiator` is null, anew. */
export function resealChap(
  resealing: Resealing,
  initiator: string | null,
  chap: ChapRecord,
): ChapRecord {
  const reseal = (prover: SecretOwner["prover"], side: NonNullable<ChapRecord["mutual"]>) =>
    resealSecret(resealing, { initiator, prover, user: side.user }, side.secret);
  const mutual = chap.mutual && { ...chap.mutual, secret: reseal("target", chap.mutual) };
  return { ...chap, secret: reseal("initiator", chap), mutual };
}

export function resealSecret(
  { from, to, random }: Resealing,
  owner: SecretOwner,
  secret: SealedSecret,
): SealedSecret {
  const plain = openSecret(from, owner, secret);
  if (plain === null) return { ...secret, sealed: relabelled(to, secret.sealed) };
  return sealSecret(to, owner, plain, random(sealIvBytes));
}

export function resealCertificateKey(
  { from, to, random }: Resealing,
  certificate: CertificateRecord,
): string {
  const key = openCertificateKey(from, certificate);
  if (key === null) return relabelled(to, certificate.sealedKey);
  return sealCertificateKey(to, { chain: certificate.chain, key }, random(sealIvBytes));
}

export function resealSiteSecret({ from, to, random }: Resealing, site: SiteRecord): string {
  const secret = openSiteSecret(from, site);
  if (secret === null) return relabelled(to, site.sealed);
  return sealSiteSecret(to, site.id, secret, random(sealIvBytes));
}

export function resealReceiverSecret(
  { from, to, random }: Resealing,
  receiver: ReceiverSettings,
): string {
  const secret = openReceiverSecret(from, receiver);
  if (secret === null) return relabelled(to, receiver.sealed);
  return sealReceiverSecret(to, receiver.id, secret, random(sealIvBytes));
}

/** A text that could not be opened stays unusable, but must not hold up the rotation. */
function relabelled(clusterSecret: Buffer, sealed: string): string {
  return secretIdOf(clusterSecret) + sealed.slice(secretIdDigits);
}

type Purpose = "seal" | "fingerprint" | "certificate" | "previous" | "site" | "receiver";

/** Encrypts the secret with `about` as associated data, and returns the result in hex. */
function seal(
  clusterSecret: Buffer,
  purpose: Purpose,
  about: Buffer,
  secret: Buffer,
  iv: Buffer,
): string {
  const sealed = sealWithNonce(keyFor(clusterSecret, purpose), iv, about, secret);
  return secretIdOf(clusterSecret) + sealed.toString("hex");
}

function open(clusterSecret: Buffer, purpose: Purpose, about: Buffer, sealed: string) {
  if (!sealed.startsWith(secretIdOf(clusterSecret))) return null;
  const key = keyFor(clusterSecret, purpose);
  const bytes = Buffer.from(sealed.slice(secretIdDigits), "hex");
  return openWithNonce(key, about, bytes);
}

/** A keyed hash for comparing secrets. It reveals nothing without the cluster secret. */
function fingerprintOf(clusterSecret: Buffer, secret: Buffer): string {
  const hash = createHmac("sha256", keyFor(clusterSecret, "fingerprint")).update(secret).digest();
  return hash.subarray(0, fingerprintBytes).toString("hex");
}

function keyFor(clusterSecret: Buffer, purpose: Purpose): Buffer {
  return Buffer.from(hkdfSync("sha256", clusterSecret, "", `endisk chap ${purpose} 1`, 32));
}

function ownerBytes({ initiator, prover, user, volume }: SecretOwner): Buffer {
  return Buffer.from(JSON.stringify([initiator, prover, user, ...(volume ? [volume] : [])]));
}
