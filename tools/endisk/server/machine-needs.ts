/** Checks that the RocksDB binary can run on this machine. */

export interface Machine {
  /** The operating system and CPU as Node.js names them, such as "linux" and "x64". */
  readonly platform: string;
  readonly arch: string;
  /** The origin of the RocksDB binary; "own" means compiled by tools/bin/build-store. */
  readonly store: "own" | "package" | "none";
  /** Flags of the first processor as Linux names them; null if unknown. */
  readonly cpuFlags: ReadonlySet<string> | null;
}

/** The package's binary needs x86-64-v3; on older processors the kernel kills the brick. */
const cpuFlagsNeeded = ["abm", "avx2", "bmi1", "bmi2", "f16c", "fma", "movbe"];
const howToCompile = "compile it here: apt install g++ librocksdb-dev, then tools/bin/build-store";

/** Explains why bricks cannot run on the machine and what to do. Null if they can. */
export function missingOf({ platform, arch, store, cpuFlags }: Machine): string | null {
  if (store === "none") {
    return `bricks cannot run yet: their key-value store, RocksDB, does not come compiled for ${platform} ${arch}; ${howToCompile}`;
  }
  if (store === "own" || arch !== "x64" || cpuFlags === null) return null;
  const lacking = cpuFlagsNeeded.filter((flag) => !cpuFlags.has(flag));
  if (lacking.length === 0) return null;
  return `bricks cannot run yet: their key-value store, RocksDB, comes compiled for processors with ${lacking.join(", ")}, which this one lacks; in a virtual machine choose the processor type "host", or ${howToCompile}`;
}

/** The flags of the first processor, or null if the text has none. */
export function cpuFlagsIn(cpuinfo: string): ReadonlySet<string> | null {
  const flags = /^flags\s*:(.*)$/m.exec(cpuinfo)?.[1];
  return flags === undefined ? null : new Set(flags.trim().split(/\s+/));
}
