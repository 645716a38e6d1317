import fs from "node:fs";
import { isAbsolute, join } from "node:path";

/**
 * The owner of any folder or link in a path decides where that path leads, and can change it at any
 * time. So root resolves a path name by name, and notes which belong to other users.
 */

/** As in path_resolution(7). */
const linksMax = 40;

interface ForeignName {
  readonly path: string;
  readonly uid: number;
  readonly isLink: boolean;
}

/**
 * Whether this process is root, and must not trust the user. It trusts the caller of sudo, and the
 * owner of "/", which is how the machine's root appears in a user namespace.
 */
export function isForeign(uid: number): boolean {
  if (uid === 0 || process.geteuid?.() !== 0) return false;
  return uid !== Number(process.env.SUDO_UID) && uid !== fs.statSync("/").uid;
}

/**
 * Resolves a path as far as it exists. `foreign` has the names of other users, outermost first.
 * `real` is null for a path through /proc, whose links only the kernel can resolve.
 */
export function tracePath(given: string) {
  const foreign: ForeignName[] = [];
  const left = (isAbsolute(given) ? given : `${process.cwd()}/${given}`).split("/");
  let [real, links] = ["/", 0];
  while (left.length > 0) {
    const path = join(real, left.shift()!);
    if (path === "/proc") return { foreign, real: null, exists: true };
    const stats = links > linksMax ? undefined : fs.lstatSync(path, { throwIfNoEntry: false });
    if (stats === undefined) return { foreign, real: join(path, ...left), exists: false };
    const isLink = stats.isSymbolicLink();
    if (isForeign(stats.uid)) foreign.push({ path, uid: stats.uid, isLink });
    if (isLink) {
      const target = fs.readlinkSync(path);
      left.unshift(...target.split("/"));
      links += 1;
      if (isAbsolute(target)) real = "/";
    } else real = path;
  }
  return { foreign, real, exists: true };
}

/**
 * Root follows another user's link only to what that user owns. With `file`, the descriptor that
 * was opened by this path, a link is noticed even if it has been removed since.
 * @throws The errors of node:fs, and one with the code EFOREIGN.
 */
export function refusePlantedLinks(path: string, file?: number): void {
  if (process.geteuid?.() !== 0) return;
  const { foreign, real, exists } = tracePath(path);
  if (foreign.length === 0 && exists) return;
  const { uid } = file === undefined ? fs.statSync(path) : fs.fstatSync(file);
  const planted = foreign.find((name) => name.isLink && name.uid !== uid);
  if (planted === undefined && (file === undefined || pathOfOpen(file) === real)) return;
  const error = new Error(`${path} leads through another user's link`);
  throw Object.assign(error, { code: "EFOREIGN", path });
}

/** The real path that an open file has, or had last. */
export function pathOfOpen(file: number): string {
  return fs.readlinkSync(`/proc/self/fd/${file}`).replace(/ \(deleted\)$/, "");
}
