import { createHash } from "node:crypto";

/**
 * The Challenge-Handshake Authentication Protocol (RFC 1994) as iSCSI uses it (RFC 7143 §12.1.3):
 * the hashes and the encodings. The exchange itself is in login-security.ts.
 */

/** The supported hashes, by CHAP_A number (IANA's PPP authentication algorithms). */
const hashes: ReadonlyMap<number, { name: string; bytes: number }> = new Map([
  [5, { name: "md5", bytes: 16 }],
  [6, { name: "sha1", bytes: 20 }],
  [7, { name: "sha256", bytes: 32 }],
  [8, { name: "sha3-256", bytes: 32 }],
]);
/** The supported CHAP_A numbers, strongest hash first. */
const chapAlgorithms: readonly number[] = [...hashes.keys()].sort((a, b) => b - a);

export const challengeBytes = 32;
/**
 * Length limits for the initiator's challenge. RFC 7143 §12.1.3 sets the maximum. A short challenge
 * could trick the target into computing a response that is usable elsewhere.
 */
export const challengeBytesMin = 16;
export const challengeBytesMax = 1024;

/** RFC 1994 §4.1: the hash over identifier, secret and challenge. */
export function chapResponse(
  algorithm: number,
  identifier: number,
  secret: Buffer,
  challenge: Buffer,
): Buffer {
  const hash = createHash(hashes.get(algorithm)!.name);
  return hash
    .update(Buffer.from([identifier]))
    .update(secret)
    .update(challenge)
    .digest();
}

/**
 * Chooses the strongest accepted algorithm in an offered CHAP_A list. If none is accepted, chooses
 * the strongest known one, with `isAccepted` false. Undefined if none is known.
 */
export function chooseAlgorithm(
  offered: string,
  accepted: readonly number[],
): { algorithm: number; isAccepted: boolean } | undefined {
  const numbers = new Set(offered.split(",").map(Number));
  const strongest = (among: readonly number[]) => {
    return chapAlgorithms.find((number) => numbers.has(number) && among.includes(number));
  };
  const agreed = strongest(accepted);
  if (agreed !== undefined) return { algorithm: agreed, isAccepted: true };
  const known = strongest(chapAlgorithms);
  return known === undefined ? undefined : { algorithm: known, isAccepted: false };
}

/** A binary value (RFC 7143 §6.1): "0x" and hexadecimal, or "0b" and base64. */
export function decodeBinary(value: string): Buffer | undefined {
  const digits = value.slice(2);
  switch (value.slice(0, 2).toLowerCase()) {
    case "0x":
      return /^(?:[0-9a-fA-F]{2})+$/.test(digits) ? Buffer.from(digits, "hex") : undefined;
    case "0b":
      return /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/.test(digits) &&
        digits.length > 0
        ? Buffer.from(digits, "base64")
        : undefined;
    default:
      return undefined;
  }
}

export function encodeBinary(bytes: Buffer): string {
  return `0x${bytes.toString("hex")}`;
}
