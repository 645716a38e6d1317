import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import type { MachineFacts } from "../../../brick/cluster/machine-record.ts";

const bootIdPath = "/proc/sys/kernel/random/boot_id";

/**
 * The machine that this process runs on (brick/cluster/machines.ts). A name that the operator has
 * `given` decides alone. So does the host name where there is no boot id.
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

function bootId(): string {
  try {
    return readFileSync(bootIdPath, "utf8").trim();
  } catch {
    return "";
  }
}
