import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { joinModules, sharedModules } from "./join-modules.ts";

/**
 * Prepares the dashboard's files for browsers and prints them as JSON: types are stripped, modules
 * bundled, and everything is compressed. page-files-io.ts runs this in a child process, because
 * Node's TypeScript parser would keep 13 MiB of a brick's memory.
 */

/** Maps each URL path to the file's content type and its gzipped bytes in base64. */
export type PackedFiles = Record<string, { readonly type: string; readonly gzip: string }>;

const pageFolder = fileURLToPath(new URL("page/", import.meta.url));

const types: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".ts": "text/javascript; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".svg": "image/svg+xml",
};

const firstModule = "main.ts";
/** A classic script, not a module, so that it runs before the first paint. */
const firstScript = "theme-first.ts";

/** The packages that the page imports, and their URL paths. */
const packages = {
  preact: "packages/preact.js",
  "preact/hooks": "packages/preact-hooks.js",
  htm: "packages/htm.js",
  "htm/preact": "packages/htm-preact.js",
} as const;

function readPage(): Map<string, string> {
  const names = readdirSync(pageFolder, { recursive: true, encoding: "utf8" })
    .filter((name) => types[extname(name)] !== undefined && !name.endsWith(".test.ts"))
    .sort();
  const textOf = (name: string) => readFileSync(`${pageFolder}${name}`, "utf8");
  return new Map(
    [...names, ...sharedModules].map((name) => [name.replaceAll("\\", "/"), textOf(name)]),
  );
}

function readPackages(): Map<string, string> {
  const textOf = (name: string) =>
    readFileSync(fileURLToPath(import.meta.resolve(name)), "utf8").replace(
      /\n?\/\/# sourceMappingURL=.*\n?$/,
      "",
    );
  return new Map(Object.entries(packages).map(([name, path]) => [path, textOf(name)]));
}

/** Puts the assets in a folder named after their hash, so that browsers may cache them for ever. */
function pack(page: ReadonlyMap<string, string>, packed: ReadonlyMap<string, string>): PackedFiles {
  const hash = createHash("sha256");
  for (const [path, text] of [...page, ...packed]) hash.update(`${path}\0${text}\0`);
  const folder = `/page/${hash.digest("hex").slice(0, 12)}`;
  const addresses = Object.fromEntries(
    Object.entries(packages).map(([name, path]) => [name, `./${path}`]),
  );
  const files: Record<string, PackedFiles[string]> = {};
  const add = (address: string, text: string) => {
    files[address] = { type: types[extname(address)]!, gzip: gzipSync(text).toString("base64") };
  };
  for (const [path, text] of packed) add(`${folder}/${path}`, withAddresses(text, addresses));
  const modules = new Map<string, string>();
  for (const [path, text] of page) {
    if (path === firstScript) add(`${folder}/${path}`, stripTypeScriptTypes(text));
    else if (path.endsWith(".ts")) modules.set(path, stripTypeScriptTypes(text));
    else if (path.endsWith(".html")) add(`/${path}`, withPreloads(text, folder));
    else add(`${folder}/${path}`, text);
  }
  add(`${folder}/${firstModule}`, joinModules(modules, firstModule, addresses));
  return files;
}

/** Replaces the names in a package's imports by URLs, because browsers cannot resolve the names. */
function withAddresses(code: string, addresses: Readonly<Record<string, string>>): string {
  return code.replace(/\bfrom\s*"([\w/]+)"/g, (whole, name: string) => {
    const address = addresses[name];
    return address === undefined ? whole : `from "../${address}"`;
  });
}

/** Adds preload links, so that the browser fetches the packages in parallel with main.ts. */
function withPreloads(html: string, folder: string) {
  const links = Object.values(packages).map(
    (path) => `<link rel="modulepreload" href="${folder}/${path}">`,
  );
  return html
    .replaceAll('"/page/', `"${folder}/`)
    .replace("</head>", `${links.join("\n")}\n</head>`);
}

process.stdout.write(JSON.stringify(pack(readPage(), readPackages())));
