import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("../..", import.meta.url));

export interface SourceFile {
  /** The path from the repository's root, with "/" as the separator. */
  readonly path: string;
  readonly text: string;
}

/** Reads the files in a folder and its subfolders whose names match `names`. */
export function readFolder(folder: string, names: RegExp): SourceFile[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
    .filter((name) => names.test(name))
    .map((name) => {
      const path = join(folder, name).replaceAll("\\", "/");
      return { path, text: readFileSync(join(root, path), "utf8") };
    });
}

/** All TypeScript and JavaScript of the repository. */
export const codeFiles: readonly SourceFile[] = [
  "brick",
  "control",
  "iscsi",
  "tools",
  "test",
].flatMap((folder) => readFolder(folder, /\.[jt]s$/));

/** The Markdown pages at the top and below docs/. */
export const documentFiles: readonly SourceFile[] = [
  ...readdirSync(root)
    .filter((name) => name.endsWith(".md"))
    .map((path) => ({ path, text: readFileSync(join(root, path), "utf8") })),
  ...readFolder("docs", /\.md$/),
];
