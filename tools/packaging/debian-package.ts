import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { cpSync, mkdirSync, readFileSync, statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { type Architecture, checksumLines, filesUnder, writeFile } from "./program-tree.ts";

/** Lays out the Debian package (deb(5)) around the program, and packs it with `dpkg-deb`. */

export interface DebianPackage {
  /** The folder with the program and its runtime. */
  readonly program: string;
  /** An empty folder that stands for the root of the file system. */
  readonly stage: string;
  readonly version: string;
  readonly architecture: Architecture;
}

/** Where this folder's files and folders are installed. */
const installedAt = {
  systemd: "usr/lib/systemd/system",
  "debian/sysusers.conf": "usr/lib/sysusers.d/endisk.conf",
  "debian/prune-builds": "usr/lib/endisk/prune-builds",
};

const controlFiles = ["control", "postinst", "prerm", "postrm"];

export function writeDebianPackage(file: string, deb: DebianPackage): void {
  const { program, stage, version, architecture } = deb;
  cpSync(program, join(stage, "usr/lib/endisk/package"), { recursive: true });
  for (const [name, path] of Object.entries(installedAt)) {
    cpSync(join(import.meta.dirname, name), join(stage, path), { recursive: true });
  }
  mkdirSync(join(stage, "usr/bin"));
  // debian/postinst makes `current`.
  symlinkSync("../lib/endisk/current/tools/bin/endisk", join(stage, "usr/bin/endisk"));

  const paths = filesUnder(stage);
  const sums = checksumLines("md5", stage, paths);
  const sizesKib = paths.map((path) => Math.ceil(statSync(join(stage, path)).size / 1024));
  const values: Record<string, string> = {
    VERSION: version,
    ARCHITECTURE: architecture,
    INSTALLED_KIB: `${sizesKib.reduce((sum, size) => sum + size)}`,
    // Uncommitted changes give two builds the same version, so the name also covers the content.
    BUILD: `${version}-${hash("sha256", sums).slice(0, 8)}`,
  };
  writeFile(join(stage, "DEBIAN/md5sums"), sums);
  for (const name of controlFiles) {
    const template = readFileSync(join(import.meta.dirname, "debian", name), "utf8");
    const text = template.replaceAll(/@([A-Z_]+)@/g, (_, key: string) => values[key]!);
    writeFile(join(stage, "DEBIAN", name), text, text.startsWith("#!") ? 0o755 : 0o644);
  }
  // The modes of copied files depend on the umask of the checkout.
  execFileSync("chmod", ["-R", "u+w,go=u-w", stage]);
  execFileSync("dpkg-deb", ["--root-owner-group", "-Zzstd", "--build", stage, file]);
}
