import { createHash } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { hostname } from "node:os";
import type { MachineFacts } from "../../../brick/cluster/records/machine-record.ts";

const bootIdPath = "/proc/sys/kernel/random/boot_id";

/**
 * Identifies this machine (brick/cluster/placement/machines.ts) by the name that the operator has
 * `given`, or else by the kernel's boot id, or else by the host name.
 */
export function ownMachine(given: string): MachineFacts {
  const name =
    given ||
    hostname()
      .replaceAll(/[^A-Za-z0-9._-]/g, "-")
      .slice(0, 64) ||
    "unnamed";
  const evidence = (given === "" && bootId()) || `name ${name}`;
  return { name, kernel: createHash("sha256").update(evidence).digest("hex").slice(0, 32) };
}

/** A text that is the same for all folders of one file system, until the machine reboots. */
export function fileSystemIdOf(folder: string): string {
  return `${ownMachine("").kernel}-${statSync(folder).dev}`;
}

function bootId(): string {
  try {
    return readFileSync(bootIdPath, "utf8").trim();
  } catch {
    return "";
  }
}
