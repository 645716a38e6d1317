import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { buildName } from "./build-version.ts";

/**
 * END has no build step that could record its commit, so the commit is looked up at the start.
 * Reading git's files is quicker than running git, and works where git is not installed.
 */

/** `git archive` replaces this with the commit's hash; see .gitattributes. */
const archivedCommit = "$Format:%H$";

export const buildVersion = buildName(
  archivedCommit.startsWith("$") ? headCommit(resolve(import.meta.dirname, "..")) : archivedCommit,
);

/** The commit of the git checkout or worktree in `root`, or "" if it cannot be read. */
function headCommit(root: string): string {
  // In a worktree, .git is a file that points to the real git folder, and branch refs are shared.
  const gitFolder = resolve(root, /^gitdir: (.+)/.exec(textOf(root, ".git"))?.[1] ?? ".git");
  const head = textOf(gitFolder, "HEAD");
  const branch = /^ref: (.+)/.exec(head)?.[1];
  if (branch === undefined) return head;
  const common = resolve(gitFolder, textOf(gitFolder, "commondir"));
  return textOf(common, branch) || packedCommit(common, branch);
}

function packedCommit(gitFolder: string, branch: string): string {
  const lines = textOf(gitFolder, "packed-refs").split("\n");
  return lines.find((line) => line.endsWith(` ${branch}`))?.split(" ")[0] ?? "";
}

/** The trimmed content of a file, or "" if it is missing, unreadable or a folder. */
function textOf(folder: string, name: string): string {
  try {
    return readFileSync(resolve(folder, name), "utf8").trim();
  } catch {
    return "";
  }
}
