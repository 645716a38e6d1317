import { X509Certificate } from "node:crypto";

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
