import { bareValue } from "../bare-value.ts";
import type { RepositoryAccess } from "./store/repository-access.ts";

/**
 * A repository's recovery file: plain text that both people and `endisk` can read. It holds all
 * that is needed to restore backups on any machine after the whole cluster is lost.
 */

type Field = Exclude<keyof RepositoryAccess, "isEncrypted" | "clusterId">;

/** The label of each field's line. Empty fields are left out. */
const lines = {
  address: "Address",
  endpoint: "Endpoint",
  region: "Region",
  accessKeyId: "Access key ID",
  secretAccessKey: "Secret access key",
  ca: "CA certificate",
  identity: "Recovery key",
} as const satisfies Record<Field, string>;
/** A recovery file for backup servers has one such line per server, instead of an S3 secret key. */
const accessTokenLine = "Access token";

const sessionTokenLine = "Session token";

const fields = Object.keys(lines) as Field[];
const width = Math.max(...fields.map((field) => lines[field].length)) + 3;

function factLines(access: RepositoryAccess): string[] {
  const isServers = access.address.startsWith("servers:");
  return fields.flatMap((field) => {
    const labelAt = (at: number) => {
      if (field !== "secretAccessKey") return lines[field];
      if (isServers) return accessTokenLine;
      return at === 0 ? lines[field] : sessionTokenLine;
    };
    const values = access[field].split("\n").filter((value) => value !== "");
    return values.map((value, at) => `${`${labelAt(at)}:`.padEnd(width)}${value}`);
  });
}

/** `scriptHash` is the SHA-256 of the repository's `restore.py`, or empty if it is unknown. */
export function recoveryFileText(
  name: string,
  access: RepositoryAccess,
  scriptHash: string,
): string {
  // Only endisk can reassemble the fragments stored on backup servers.
  const isServers = access.address.startsWith("servers:");
  return [
    `Recovery file of the repository ${name}`,
    "",
    "Keep this file away from the cluster, so that no fire or theft takes both. It says where the",
    "backups are and how to reach them.",
    `If the cluster is lost, they cannot be ${access.isEncrypted ? "read" : "verified"} without it.`,
    "",
    ...factLines(access),
    "",
    "To restore a volume, save this file as recovery.txt on a machine that has endisk:",
    "",
    "  chmod 600 recovery.txt",
    "  endisk backup list --recovery-file recovery.txt",
    "  endisk backup restore ID --recovery-file recovery.txt --to disk.img",
    "",
    ...(isServers || scriptHash === "" ? [] : withoutEndisk(scriptHash)),
  ].join("\n");
}

function withoutEndisk(scriptHash: string): string[] {
  return [
    "Without endisk, copy restore.py out of the repository. Run it only if `sha256sum restore.py`",
    "prints this hash. It needs zstd and age, and the repository as a folder.",
    "",
    `  ${scriptHash}`,
    "  python3 -I restore.py --key recovery.txt FOLDER",
    "  python3 -I restore.py --key recovery.txt FOLDER ID disk.img",
    "",
  ];
}

/** Parses a recovery file, for reading backups. Returns null if the text has no address line. */
export function parseRecoveryFile(text: string): RepositoryAccess | null {
  const valueAfter = (label: string) => {
    const line = new RegExp(`^[^\\S\\n]*${label.replaceAll(" ", "\\s")}\\s?:(.*)`, "gim");
    const values = [...text.matchAll(line)].map(([, value]) => value!.trim());
    // A folder's name may look like a comment.
    return values.map((value) => (value.startsWith("/") ? value : bareValue(value))).join("\n");
  };
  const address = valueAfter(lines.address);
  if (address === "") return null;
  const secret = `${valueAfter(lines.secretAccessKey)}\n${valueAfter(sessionTokenLine)}`.trim();
  return {
    address,
    endpoint: valueAfter(lines.endpoint),
    region: valueAfter(lines.region),
    accessKeyId: valueAfter(lines.accessKeyId),
    secretAccessKey: secret || valueAfter(accessTokenLine),
    ca: valueAfter(lines.ca),
    identity: recoveryKeyIn(text) ?? "",
    // Reading handles both kinds of objects.
    isEncrypted: true,
  };
}

/** Finds a recovery key anywhere in the text, also one that a mail program has wrapped. */
export function recoveryKeyIn(text: string): string | null {
  const key = /\bAGE-\s*SECRET-\s*KEY-\s*1(?:\s*[0-9A-Z]){58}\b/i.exec(text)?.[0];
  return key?.replaceAll(/\s/g, "").toUpperCase() ?? null;
}
