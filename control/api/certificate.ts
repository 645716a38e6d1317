import { X509Certificate } from "node:crypto";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { parseAddress } from "../../brick/rpc/address.ts";
import { isLoopback } from "../state/hosts/access.ts";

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
