import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import koffi from "koffi";
import { cFunction } from "./c-function.ts";

/**
 * The npm package of RocksDB has one binary for Linux, and it needs x86-64-v3: on an older
 * processor the kernel kills the process that loads it. So END's own packages bring a second
 * binding, which uses the system's RocksDB. This file chooses between them.
 */

export interface RocksChoice {
  /**
   * "own": compiled here by tools/bin/build-store. "npm": from RocksDB's package. "system": from
   * END's package, for the system's RocksDB. "none": no binding fits this machine.
   */
  readonly origin: "own" | "npm" | "system" | "none";
  /** The module to load. */
  readonly path: string;
  /** The features that the binary of RocksDB's package needs, and that this processor lacks. */
  readonly featuresLacking: readonly string[];
}

/** The Debian package of the RocksDB that the second binding is compiled for. */
export const systemRocksPackage = "librocksdb9.10";

/** The second binding's place in END's tree, for a processor as Node.js names it. */
export function systemBindingPath(arch: string): string {
  return `brick/platform/linux/system-rocksdb-linux-${arch}.node`;
}

export function chooseRocks(): RocksChoice {
  const path = createRequire(import.meta.url).resolve("@nxtedition/rocksdb/binding");
  const has = (name: string) => existsSync(join(dirname(path), name));
  const featuresLacking = lackingFeatures();
  const choice = { path, featuresLacking };
  if (has("build/Release/rocksdb.node")) return { ...choice, origin: "own" };
  const isPrebuilt = has(`prebuilds/${process.platform}-${process.arch}`);
  if (isPrebuilt && featuresLacking.length === 0) return { ...choice, origin: "npm" };
  const system = join(import.meta.dirname, "../../..", systemBindingPath(process.arch));
  if (existsSync(system)) return { ...choice, origin: "system", path: system };
  return { ...choice, origin: "none" };
}

/** The features of x86-64-v3, by glibc's <bits/platform/x86.h>: its leaf, the register, the bit. */
const [ebx, ecx] = [1, 2];
const featureBits = {
  avx2: [1, ebx, 5],
  bmi1: [1, ebx, 3],
  bmi2: [1, ebx, 8],
  f16c: [0, ecx, 29],
  fma: [0, ecx, 12],
  lzcnt: [2, ecx, 5],
  movbe: [0, ecx, 22],
} as const;

/** Asks glibc, which asks the processor. Under an emulator, /proc/cpuinfo describes another one. */
function lackingFeatures(): string[] {
  const leafAt = cFunction("void *__x86_get_cpuid_feature_leaf(unsigned int leaf)");
  if (leafAt === null) return [];
  return Object.entries(featureBits).flatMap(([name, [leaf, register, bit]]) => {
    // A `struct cpuid_feature` has four registers as present, and then four as usable.
    const usable: number = koffi.decode(leafAt(leaf), 4 * (4 + register), "uint32_t");
    return (usable >>> bit) & 1 ? [] : [name];
  });
}
