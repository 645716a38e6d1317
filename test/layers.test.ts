import assert from "node:assert/strict";
import { join, relative } from "node:path";
import { test } from "node:test";
import { codeFiles, root, type SourceFile } from "./testing/source-files.ts";

/** Who may import whom, and what deciding code may not touch: read from the source itself. */

const fileLinesMax = 600;

interface Source extends SourceFile {
  readonly imports: readonly string[];
}

const sources: readonly Source[] = codeFiles.map((file) => ({ ...file, imports: importsOf(file) }));

/** Paths from the root for our own files, names for packages. */
function importsOf({ path, text }: SourceFile): string[] {
  const found = [...text.matchAll(/(?:^|\s)(?:from|import)\s*\(?\s*"([^"\n]+)"/g)];
  return found.map(([, name]) => {
    if (!name!.startsWith(".")) return name!;
    return relative(root, join(root, path, "..", name!)).replaceAll("\\", "/");
  });
}

/** Tests and their fixtures may import anything below them, and touch the world. */
const isTest = (path: string) => /\.test\.ts$|\/testing\/|\.bench\.ts$/.test(path);
/** What people run; test/ examines it. */
const product = sources.filter(({ path }) => !isTest(path) && !path.startsWith("test/"));
/** Simulator and fuzzer: what a seed did once, it does again. */
const replayed = sources.filter(({ path }) => !isTest(path) && /^test\/(?:sim|fuzz)\//.test(path));

/**
 * The folders of the product from the ground up. A folder imports from itself and from folders
 * above it in this list, so no two folders can import each other. control/ and iscsi/ know only
 * brick/.
 */
const layers = [
  "brick",
  "brick/host",
  "brick/codes",
  "brick/logical-unit",
  "brick/memory",
  "brick/chunk",
  "brick/rpc",
  "brick/cluster",
  "brick/machine",
  "brick/metrics",
  "brick/backup/store",
  "brick/backup/server",
  "brick/backup",
  "brick/backup/worker",
  "brick/log",
  "brick/map/table",
  "brick/map/messages",
  "brick/map/replica",
  "brick/store/index",
  "brick/store/space",
  "brick/store/reads",
  "brick/store/upkeep",
  "brick/store",
  "brick/map",
  "brick/volume",
  "brick/crypt",
  "brick/rescue",
  "brick/volume/chunks",
  "brick/volume/gateway",
  "brick/volume/past",
  "brick/volume/restore",
  "brick/volume/attach",
  "brick/volume/forward",
  "brick/volume/portal",
  "brick/upkeep/gc",
  "brick/upkeep/rewrite",
  "brick/upkeep/repair",
  "brick/upkeep/pin",
  "brick/upkeep/loss",
  "iscsi/wire",
  "iscsi/login",
  "iscsi/scsi",
  "iscsi/session",
  "iscsi",
  "control/raft",
  "control/state",
  "control/planning",
  "control/membership",
  "control",
  "control/dashboard",
  "control/api",
  "control/api/resources",
  "control/backup",
  "control/node",
  "control/health",
  "control/api/admin",
  "control/api/cluster",
  "control/api/volumes",
  "control/api/snapshots",
  "control/api/backups",
  "control/api/bricks",
  "control/api/hosts",
  "control/api/accounts",
  "control/api/http",
  "control/api/client",
  "control/dashboard/page/text",
  "control/dashboard/page/cluster",
  "control/dashboard/page/parts",
  "control/dashboard/page/frame",
  "control/dashboard/page/hosts",
  "control/dashboard/page/past",
  "control/dashboard/page/volumes",
  "control/dashboard/page/backups",
  "control/dashboard/page/bricks",
  "control/dashboard/page/events",
  "control/dashboard/page/overview",
  "control/dashboard/page/access",
  "control/dashboard/page/login",
  "control/dashboard/page",
  "tools/endisk/runtime",
  "tools/endisk/command-line",
  "tools/endisk/data-folder",
  "tools/endisk/server/metrics",
  "tools/endisk/server",
  "tools/endisk/client",
  "tools/endisk/rescue",
  "tools/endisk/backup-server",
  "tools/endisk/up",
  "tools/endisk/commands",
  "tools/endisk",
  "tools/harness",
  "tools/harness/load",
  "tools/bench/targets",
  "tools/bench/results",
  "tools/bench/jobs",
  "tools/bench/floor",
  "tools/bench/start-up",
  "tools/bench/snapshots",
  "tools/bench/peerstripe",
  "tools/bench/film",
  "tools/bench",
] as const;

const folderOf = (path: string) => path.slice(0, path.lastIndexOf("/"));
const topOf = (path: string) => path.slice(0, path.indexOf("/"));
const ownImports = ({ imports }: Source) => imports.filter((name) => /\/.*\.[jt]s$/.test(name));

test("every folder of the product has its layer", () => {
  const folders = new Set(product.map(({ path }) => folderOf(path)));
  assert.deepEqual([...folders].sort(), [...layers].sort());
});

test("imports point to lower layers", () => {
  const layerOf = (path: string) => (layers as readonly string[]).indexOf(folderOf(path));
  const wrong = product.flatMap((source) =>
    ownImports(source)
      .filter(
        (name) =>
          layerOf(name) > layerOf(source.path) ||
          layerOf(name) < 0 ||
          (topOf(source.path) === "control" && topOf(name) === "iscsi"),
      )
      .map((name) => `${source.path} imports ${name}`),
  );
  assert.deepEqual(wrong, []);
});

test("no file imports itself in a circle", () => {
  const importsByPath = new Map(product.map((source) => [source.path, ownImports(source)]));
  const finished = new Set<string>();
  const circles: string[] = [];
  const visit = (path: string, trail: readonly string[]) => {
    const start = trail.indexOf(path);
    if (start >= 0) circles.push([...trail.slice(start), path].join(" -> "));
    if (start >= 0 || finished.has(path)) return;
    for (const name of importsByPath.get(path) ?? []) visit(name, [...trail, path]);
    finished.add(path);
  };
  for (const path of importsByPath.keys()) visit(path, []);
  assert.deepEqual(circles, []);
});

test("the product does not import its tests", () => {
  const wrong = product.flatMap(({ path, imports }) =>
    imports
      .filter((name) => name.endsWith(".ts") && isTest(name))
      .map((name) => `${path}: ${name}`),
  );
  assert.deepEqual(wrong, []);
});

test("imports of our own files name the file, and every one exists", () => {
  const known = new Set(sources.map(({ path }) => path));
  const wrong = sources.flatMap(({ path, imports }) =>
    imports
      .filter((name) => /^(?:brick|control|iscsi|tools|test)\//.test(name) && !known.has(name))
      .map((name) => `${path} imports ${name}`),
  );
  assert.deepEqual(wrong, []);
});

/** The files that act: the program and its measurements, and all that end in -io. */
const isIo = (path: string) => /-io\.[jt]s$/.test(path) || path.startsWith("tools/");
/** The dashboard's page runs in browsers, which have a clock and timers of their own. */
const inBrowsers = (path: string) => path.startsWith("control/dashboard/page/");
const pure = [...product, ...replayed].filter(({ path }) => !isIo(path) && !inBrowsers(path));

const inPureFiles: readonly (readonly [RegExp, string])[] = [
  [/\bDate\.now\(|\bnew Date\(\)|\bperformance\.now\(/, "take the time from host.clock"],
  [/\bMath\.random\(|\brandomBytes\(|\brandomUUID\(|\brandomInt\(/, "take chance from host.prng"],
  [/\bset(?:Timeout|Interval|Immediate)\(/, "take timers from host.clock"],
  [/\bprocess\.(?:nextTick|exit|on|hrtime)\(/, "the process belongs to tools/"],
];

/** Modules of the world; node:crypto's hashes and node:zlib's sums are arithmetic. */
const worldModules =
  /^node:(?:fs|fs\/promises|net|http|http2|https|tls|dgram|dns|timers|timers\/promises|worker_threads|child_process|os|process|readline)$/;

/** The simulator itself drives the real event loop, and prints; so does the fuzzer. */
const simDrivers = /^test\/(?:(?:sim|fuzz)\/(?:[a-z]+\/)?(?:main|gc-race-main|sim-clock))\.ts$/;

test("only -io files and tools touch clock, chance, timers and the process", () => {
  const wrong = pure
    .filter(({ path }) => !simDrivers.test(path))
    .flatMap(({ path, text }) =>
      codeLines(text).flatMap(([line, number]) =>
        inPureFiles
          .filter(([pattern]) => pattern.test(line))
          .map(([, instead]) => `${path}:${number}: ${instead}`),
      ),
    );
  assert.deepEqual(wrong, []);
});

test("only -io files and tools import files, sockets, timers and processes", () => {
  const wrong = pure.flatMap(({ path, imports }) =>
    imports.filter((name) => worldModules.test(name)).map((name) => `${path} imports ${name}`),
  );
  assert.deepEqual(wrong, []);
});

test("deciding cores do not wait", () => {
  const cores = [
    /^control\/(?:raft|state|planning)\/(?!raft-(?:driver|folder|port|store))/,
    /^control\/membership\/(?:lease|keepalive|membership|quiescence|drained)\.ts$/,
    /^iscsi\/(?:wire|login)\//,
    /^iscsi\/session\/(?:admission|command-order|session-state|text-exchange)\.ts$/,
    /^control\/health\/(?!quorum)/,
    /^brick\/map\/(?:replica\/(?!log-merges|recovery)|table\/|messages\/)/,
    /^brick\/(?:cluster|logical-unit)\//,
  ];
  const wrong = product
    .filter(({ path }) => cores.some((core) => core.test(path)))
    .flatMap(({ path, text }) =>
      codeLines(text)
        .filter(([line]) => /\bawait\b|\basync\b|\bPromise\b/.test(line))
        .map(([line, number]) => `${path}:${number}: ${line.trim()}`),
    );
  assert.deepEqual(wrong, []);
});

test("no default exports, no barrels, no utils", () => {
  const wrong = sources.flatMap(({ path, text }) => [
    ...(/^export default\b/m.test(text) ? [`${path}: default export`] : []),
    ...(/^export \* from/m.test(text) ? [`${path}: export * from`] : []),
    ...(/(?:^|\/)(?:(?:utils?|common|helpers)(?:\.ts$|\/)|index\.ts$)/.test(path)
      ? [`${path}: name`]
      : []),
  ]);
  assert.deepEqual(wrong, []);
});

test(`no file is longer than ${fileLinesMax} lines`, () => {
  const long = sources
    .map(({ path, text }) => ({ path, lines: text.split("\n").length - 1 }))
    .filter(({ lines }) => lines > fileLinesMax);
  assert.deepEqual(long, []);
});

test("a reminder left in the code names its owner", () => {
  const mark = new RegExp(`\\b(?:TO${"DO"}|FIX${"ME"}|XX${"X"})\\b(?!\\([a-z])`);
  const wrong = sources.flatMap(({ path, text }) =>
    text.split("\n").flatMap((line, index) => (mark.test(line) ? [`${path}:${index + 1}`] : [])),
  );
  assert.deepEqual(wrong, []);
});

/** Lines with their numbers, comments left out. */
function codeLines(text: string): [string, number][] {
  return text
    .split("\n")
    .map((line, index): [string, number] => [line, index + 1])
    .filter(([line]) => !/^\s*(?:\/\/|\/?\*)/.test(line));
}
