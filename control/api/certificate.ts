import { X509Certificate } from "node:crypto";

/**
 * Parses the first certificate of a PEM chain, or returns null. Even a stored certificate may fail,
 * because another build's OpenSSL accepted it.
 */
export function readCertificate(chain: string): X509Certificate | null {
  try {
    return new X509Certificate(chain);
  } catch {
    return null;
  }
}
