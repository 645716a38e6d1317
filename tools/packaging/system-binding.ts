import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import fs from "node:fs";
import { join } from "node:path";
import {
  systemBindingPath,
  systemRocksPackage,
} from "../../brick/platform/linux/rocks-binding-io.ts";
import { unpackPackages } from "./debian-archive.ts";
import { type Architecture, architectures, cacheFolder, root } from "./program-tree.ts";

/**
 * Users on arm64, or without AVX2, are to compile nothing. So each package has a second binding of
 * RocksDB, for the library of Debian 13 (brick/platform/linux/rocks-binding-io.ts chooses). Only
 * the binding's one file is compiled, with a cross compiler where needed.
 */

const triplets = { amd64: "x86_64-linux-gnu", arm64: "aarch64-linux-gnu" };
const sources = join(root, "node_modules/@nxtedition/rocksdb");
/** With `-z now`, a library that lacks a function fails when it loads, and not amid a write. */
const flags = "-std=c++20 -O2 -fPIC -fstack-protector-strong -shared -s -w -Wl,-z,relro,-z,now";

/** Adds the binding to `folder`, and returns its path. The first time needs the network. */
export function addSystemBinding(folder: string, architecture: Architecture): string {
  const { version } = JSON.parse(fs.readFileSync(join(sources, "package.json"), "utf8"));
  const key = hash("sha256", [version, systemRocksPackage, flags].join()).slice(0, 12);
  const cached = join(cacheFolder, `rocksdb-${architecture}-${key}.node`);
  if (!fs.existsSync(cached)) {
    fs.mkdirSync(cacheFolder, { recursive: true });
    const scratch = fs.mkdtempSync(join(cacheFolder, "compiling-"));
    try {
      fs.renameSync(compile(scratch, architecture), cached);
    } finally {
      fs.rmSync(scratch, { recursive: true });
    }
  }
  const target = join(folder, systemBindingPath(architectures[architecture]));
  fs.copyFileSync(cached, target);
  fs.chmodSync(target, 0o644);
  return target;
}

function compile(scratch: string, architecture: Architecture): string {
  const triplet = triplets[architecture];
  const compiler = `/usr/bin/${triplet}-g++`;
  if (!fs.existsSync(compiler)) {
    throw new Error(`${compiler} is missing; run: apt install g++-${triplet.replace("_", "-")}`);
  }
  unpackPackages(scratch, architecture, ["librocksdb-dev", systemRocksPackage]);
  const headers = [
    join(scratch, "usr/include"),
    join(process.execPath, "../../include/node"),
    join(root, "node_modules/napi-macros"),
  ];
  const output = join(scratch, "binding.node");
  execFileSync(compiler, [
    ...flags.split(" "),
    ...headers.map((path) => `-I${path}`),
    ...[join(sources, "binding.cc"), "-o", output],
    ...[`-L${join(scratch, "usr/lib", triplet)}`, `-L${join(scratch, "usr/lib")}`, "-lrocksdb"],
  ]);
  return output;
}
