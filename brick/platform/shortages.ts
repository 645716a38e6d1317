/**
 * A file system can run out in several ways, and each has its own remedy. This table names them for
 * bricks, backups and exports alike. linux/error-code-io.ts finds the code of a system error.
 * A `cause` follows the word "full".
 */
export const shortages = {
  ENOSPC: { cause: "", advice: "free some space" },
  EDQUOT: { cause: " (its quota is used up)", advice: "raise the quota or free some space" },
  /** The system reports this as ENOSPC. */
  ENOINODE: { cause: " (no inodes are left)", advice: "delete some files" },
} as const;

export type Shortage = keyof typeof shortages;

export function isShortage(code: string | undefined): code is Shortage {
  return code !== undefined && Object.hasOwn(shortages, code);
}

/** The shortage in the message of a library or another program, by the text of strerror(3). */
export function shortageInText(message: string): Shortage | null {
  if (/quota exceeded/i.test(message)) return "EDQUOT";
  return /no space/i.test(message) ? "ENOSPC" : null;
}
