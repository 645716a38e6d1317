import {
  type RocksChoice,
  systemRocksPackage,
} from "../../../brick/platform/linux/rocks-binding-io.ts";

/** Checks that a binding of RocksDB can run on this machine. */

export interface Machine extends Omit<RocksChoice, "path"> {
  /** The operating system and CPU as Node.js names them, such as "linux" and "x64". */
  readonly platform: string;
  readonly arch: string;
  /** Why the binding for the system's RocksDB does not load; null if it does, or is not needed. */
  readonly loadFault: string | null;
}

/** Explains why bricks cannot run on the machine, with the command that helps. Null if they can. */
export function lackOf(machine: Machine): { text: string; remedy: string } | null {
  const { platform, arch, origin, featuresLacking, loadFault } = machine;
  const head = "bricks cannot run yet: their key-value store, RocksDB,";
  const text =
    featuresLacking.length === 0
      ? `${head} does not come compiled for ${platform} ${arch}`
      : `${head} comes compiled for processors with ${featuresLacking.join(", ")}, which this one lacks (in a virtual machine, choose the processor type "host")`;
  if (origin === "none") {
    return { text, remedy: "apt install g++ librocksdb-dev && tools/bin/build-store" };
  }
  if (loadFault === null) return null;
  const remedy = `apt install ${systemRocksPackage}`;
  return { text: `${text}, and that of Debian 13 does not load (${loadFault})`, remedy };
}
