import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { debianMirror, suite } from "../../tools/packaging/debian-archive.ts";
import { cacheFolder } from "../tiers/tiers.ts";

/**
 * The root file system of a bare Debian machine. Building one takes a minute, so it is kept in the
 * user's cache folder, under a name that follows from its packages. Nothing changes it afterwards.
 */

const basePackages = [
  ...["systemd", "systemd-sysv", "dbus", "iproute2", "nftables", "procps", "curl"],
  // Node.js needs it, and the machines have no mirror from which apt could fetch it.
  "libatomic1",
];

/** Runs under a lock. Its arguments are the root's path, and then those of mmdebstrap. */
const buildScript = `
root=$1; shift
[ -d "$root" ] && exit
rm -rf --one-file-system "$root.new"
unshare --mount mmdebstrap "$@"
rm -f "$root.new/etc/hostname" "$root.new/var/lib/dbus/machine-id"
: >"$root.new/etc/machine-id"
mv "$root.new" "$root"`;

/** Returns the folder of a Debian 13 root with systemd and `packages`. Needs root. */
export function debianRoot(packages: readonly string[] = []): string {
  const include = [...new Set([...basePackages, ...packages])].sort().join(",");
  const key = createHash("sha256").update(include).digest("hex").slice(0, 12);
  const root = join(cacheFolder, `${suite}-${key}`);
  if (existsSync(root)) return root;
  mkdirSync(cacheFolder, { recursive: true });
  const options = ["--quiet", "--variant=apt", `--include=${include}`];
  const args = [root, ...options, suite, `${root}.new`, debianMirror()];
  execFileSync("flock", [`${root}.lock`, "sh", "-ec", buildScript, "sh", ...args]);
  return root;
}
