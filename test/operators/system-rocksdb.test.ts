import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { systemRocksPackage } from "../../brick/platform/linux/rocks-binding-io.ts";
import { unpackPackages } from "../../tools/packaging/debian-archive.ts";
import { addSystemBinding } from "../../tools/packaging/system-binding.ts";
import { root } from "../tiers/tiers.ts";
import { debianLibraries } from "./packages-io.ts";

/**
 * Runs the golden stores' test again with the packages' second binding of RocksDB. Debian 13's
 * loader supplies the libraries, and glibc hides AVX2, so that the product chooses that binding.
 */
test("the golden stores open with the RocksDB of Debian 13", (t) => {
  const folder = fs.mkdtempSync(join(tmpdir(), "endisk-rocksdb-"));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  const [tree, debian] = [join(folder, "tree"), join(folder, "debian")];
  for (const name of ["brick", "control", "test/formats", "test/sim/platform", "package.json"]) {
    fs.cpSync(join(root, name), join(tree, name), { recursive: true });
  }
  fs.symlinkSync(join(root, "node_modules"), join(tree, "node_modules"));
  addSystemBinding(tree, "amd64");
  unpackPackages(debian, "amd64", [...debianLibraries, systemRocksPackage]);

  const libraries = join(debian, "usr/lib/x86_64-linux-gnu");
  const env = {
    LD_LIBRARY_PATH: `${libraries}:${join(debian, "usr/lib")}`,
    GLIBC_TUNABLES: "glibc.cpu.hwcaps=-AVX2",
  };
  const node = [process.execPath, join(tree, "test/formats/golden-store.test.ts")];
  const loader = join(libraries, "ld-linux-x86-64.so.2");
  const output = execFileSync(loader, node, { env, encoding: "utf8", timeout: 300_000 });
  assert.match(output, /read with the system binding of RocksDB/);
});
