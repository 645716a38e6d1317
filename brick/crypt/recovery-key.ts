import { sealingKey } from "./master-key.ts";

/**
 * The cluster's recovery key opens a data folder on a machine that lacks its keys. It is a one-way
 * function of the cluster's secret. So every machine of the cluster can tell it, a rotation
 * replaces it, and it opens nothing without a data folder.
 */

export function recoveryKeyOf(secret: Buffer): Buffer {
  return sealingKey(secret, "cluster recovery");
}

export function recoveryKeyText(secret: Buffer): string {
  return `endisk-recovery-${recoveryKeyOf(secret).toString("hex")}`;
}

/**
 * All recovery keys in a text, which may be the whole output of the command that printed them.
 * Case and white space do not matter, and a text of nothing but the digits needs no prefix.
 */
export function recoveryKeysIn(text: string): Buffer[] {
  const found = text.matchAll(/(?:endisk-recovery-|^(?=[\s0-9a-f]*$))((?:\s*[0-9a-f]){64})\b/gi);
  return [...found].map(([, digits]) => Buffer.from(digits!.replace(/\s/g, ""), "hex"));
}
