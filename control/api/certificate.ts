import { createPrivateKey, X509Certificate } from "node:crypto";
import { z } from "zod";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { isLoopback, parseAddress } from "../../brick/rpc/address.ts";
import { pemCertificates } from "../state/accounts/account-schema.ts";
import { rootName, selfSignedCertificate } from "./self-signed.ts";

/**
 * Bricks join and change their addresses, but programs keep the certificate that they were given.
 * So the cluster makes a chain of two. Programs trust the *root*, which stays, and has the names
 * that the operator gave. The *leaf* adds the bricks' addresses, and is replaced when it lacks one.
 * Both have one key, because every brick would need both keys anyway.
 */

export const hostName = z.string().refine((name) => {
  if (/^[\d.]+$/.test(name)) return z.ipv4().safeParse(name).success;
  return /^[\w-]{1,63}(?:\.[\w-]{1,63})*$/.test(name) || z.ipv6().safeParse(name).success;
}, "is not a host name or an address");
const ipAddress = z.union([z.ipv4(), z.ipv6()]);
export const isAddress = (host: string) => ipAddress.safeParse(host).success;

/**
 * Parses the first certificate of a PEM chain, or returns null. Even a stored certificate may fail
 * to parse, if it was accepted by a build with a different OpenSSL.
 */
export function readCertificate(chain: string): X509Certificate | null {
  try {
    return new X509Certificate(chain);
  } catch {
    return null;
  }
}

/** The host names and addresses for which a certificate is valid. */
export function namesOf({ subjectAltName = "" }: X509Certificate): string[] {
  return [...subjectAltName.matchAll(/(?:DNS|IP Address):([^\s,]+)/g)].map(([, name]) => name!);
}

/** The names and addresses of the bricks' machines, except loopback. */
export function brickHosts(state: ClusterState): string[] {
  return Object.values(state.bricks)
    .filter(({ status }) => status !== "removed")
    .map(({ apiAddress }) => parseAddress(apiAddress).host)
    .filter((host) => !isLoopback(host));
}

/** The `brickHosts` that a certificate can name. An IPv6 address with a zone is not among them. */
function nameableHosts(state: ClusterState): string[] {
  return [...new Set(brickHosts(state))].filter((host) => hostName.safeParse(host).success);
}

/** The names and addresses of bricks for which the certificate is not valid. */
export function missingHosts(certificate: X509Certificate, state: ClusterState): string[] {
  return nameableHosts(state).filter(
    (host) => !(isAddress(host) ? certificate.checkIP(host) : certificate.checkHost(host)),
  );
}

/** The root of a chain that the cluster has made. Null for an operator's chain. */
export function ownRootOf(chain: string): X509Certificate | null {
  const [leaf, root] = pemCertificates(chain).map(readCertificate);
  return root?.subject === `CN=${rootName}` && leaf?.publicKey.equals(root.publicKey) ? root : null;
}

/** A new leaf for the bricks as they are now, followed by its root. It and `key` are PEM text. */
export function chainFor(
  state: ClusterState,
  root: X509Certificate,
  key: string,
  serial: Buffer,
): string {
  const leaf = selfSignedCertificate({
    place: "leaf",
    keys: { publicKey: root.publicKey, privateKey: createPrivateKey(key) },
    names: [...new Set([...nameableHosts(state), ...namesOf(root)])],
    serial,
    fromMs: root.validFromDate.getTime(),
    untilMs: root.validToDate.getTime(),
  });
  return leaf + root.toString();
}
