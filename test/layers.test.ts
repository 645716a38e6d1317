import assert from "node:assert/strict";
import { join, relative } from "node:path";
import { test } from "node:test";
import { codeFiles, root, type SourceFile } from "./testing/source-files.ts";

/** Checks the source code against the architecture: layers, determinism and file conventions. */

const fileLinesMax = 600;
const folderFilesMax = 35;

interface Source extends SourceFile {
  readonly imports: readonly string[];
}

const sources: readonly Source[] = codeFiles.map((file) => ({ ...file, imports: importsOf(file) }));

/** Returns a file's imports: paths from the repository root, or package names. */
function importsOf({ path, text }: SourceFile): string[] {
  const found = [...text.matchAll(/(?:^|\s)(?:from|import)\s*\(?\s*"([^"\n]+)"/g)];
  return found.map(([, name]) => {
    if (!name!.startsWith(".")) return name!;
    return relative(root, join(root, path, "..", name!)).replaceAll("\\", "/");
  });
}

/** Tests and their fixtures are exempt from the layers, and may do real I/O. */
const isTest = (path: string) => /\.test\.ts$|\/testing\/|\.bench\.ts$/.test(path);
const product = sources.filter(({ path }) => !isTest(path) && !path.startsWith("test/"));

/**
 * The layers of the product from the ground up. A file belongs to the longest prefix that fits it,
 * and imports only from that layer and earlier ones. control/ and iscsi/ know only brick/.
 */
const layers = [
  "brick/",
  "brick/platform/",
  "brick/codes/",
  "brick/logical-unit/",
  "brick/memory/",
  "brick/rpc/",
  "brick/chunk/",
  "brick/cluster/",
  "brick/platform/linux/",
  "brick/site/",
  "brick/metrics/",
  "brick/backup/",
  "brick/log/",
  "brick/map/table/",
  "brick/map/messages/",
  "brick/map/replica/",
  "brick/store/",
  "brick/map/",
  "brick/volume/piece.ts",
  "brick/crypt/",
  "brick/rescue/",
  "brick/volume/",
  "brick/mirror/",
  "brick/upkeep/",
  "iscsi/",
  "control/raft/",
  "control/state/",
  "control/planning/",
  "control/membership/",
  "control/",
  "control/dashboard/page/",
  "tools/",
  "tools/linux/",
  "tools/endisk/runtime/",
  "tools/endisk/command-line/",
  "tools/kubernetes/",
  "tools/csi/",
  "tools/proxmox/",
  "tools/endisk/",
  "tools/packaging/",
];

/**
 * The subfolders of these are subjects that may import each other, so each counts as one folder.
 */
const foldersBySubject = [
  "brick/cluster/",
  "control/state/",
  "control/health/",
  "tools/endisk/commands/",
];

const folderOf = (path: string) => path.slice(0, path.lastIndexOf("/") + 1);
const ownImports = ({ imports }: Source) => imports.filter((name) => /\/.*\.[jt]s$/.test(name));

/** The index in `layers`, or -1 for a file outside the product. */
function layerOf(path: string): number {
  const fitting = layers.filter((prefix) => path.startsWith(prefix));
  return layers.indexOf(fitting.toSorted((a, b) => b.length - a.length)[0] ?? "");
}

test("imports point to lower layers", () => {
  const wrong = product.flatMap((source) =>
    ownImports(source)
      .filter(
        (name) =>
          layerOf(name) > layerOf(source.path) ||
          layerOf(name) < 0 ||
          (source.path.startsWith("control/") && name.startsWith("iscsi/")),
      )
      .map((name) => `${source.path} imports ${name}`),
  );
  assert.deepEqual(wrong, []);
});

test("the fixtures in brick/ import nothing from outside it", () => {
  const wrong = sources
    .filter(({ path }) => path.startsWith("brick/") && path.includes("/testing/"))
    .filter((source) => ownImports(source).some((name) => !name.startsWith("brick/")));
  assert.deepEqual(
    wrong.map(({ path }) => path),
    [],
  );
});

/** The import cycles between the groups into which `groupOf` sorts the product's files. */
function cyclesBetween(groupOf: (path: string) => string): string[] {
  const groups = Map.groupBy(product, ({ path }) => groupOf(path));
  const finished = new Set<string>();
  const cycles: string[] = [];
  const visit = (group: string, trail: readonly string[]) => {
    const start = trail.indexOf(group);
    if (start >= 0) cycles.push([...trail.slice(start), group].join(" -> "));
    if (start >= 0 || finished.has(group)) return;
    for (const next of new Set(groups.get(group)?.flatMap(ownImports).map(groupOf))) {
      if (next !== group) visit(next, [...trail, group]);
    }
    finished.add(group);
  };
  for (const group of groups.keys()) visit(group, []);
  return cycles;
}

test("there are no import cycles between files", () => {
  assert.deepEqual(
    cyclesBetween((path) => path),
    [],
  );
});

test("there are no import cycles between folders", () => {
  const groupOf = (path: string) =>
    foldersBySubject.find((prefix) => path.startsWith(prefix)) ?? folderOf(path);
  assert.deepEqual(cyclesBetween(groupOf), []);
});

test(`no folder has more than ${folderFilesMax} product files`, () => {
  const folders = [...Map.groupBy(product, ({ path }) => folderOf(path))];
  const crowded = folders.filter(([, files]) => files.length > folderFilesMax);
  assert.deepEqual(
    crowded.map(([folder]) => folder),
    [],
  );
});

test("the product does not import its tests", () => {
  const wrong = product.flatMap(({ path, imports }) =>
    imports
      .filter((name) => name.endsWith(".ts") && isTest(name))
      .map((name) => `${path}: ${name}`),
  );
  assert.deepEqual(wrong, []);
});

test("every import of our own code names a file that exists", () => {
  const known = new Set(sources.map(({ path }) => path));
  const wrong = sources.flatMap(({ path, imports }) =>
    imports
      .filter((name) => /^(?:brick|control|iscsi|tools|test)\//.test(name) && !known.has(name))
      .map((name) => `${path} imports ${name}`),
  );
  assert.deepEqual(wrong, []);
});

const isIo = (path: string) => /-io\.[jt]s$/.test(path);
const isUnder = (path: string, prefixes: readonly string[]) =>
  prefixes.some((prefix) => path.startsWith(prefix));

/** Node's I/O modules. The hashes of node:crypto and the checksums of node:zlib are pure. */
const ioModules =
  /^node:(?:fs|net|http|http2|https|tls|dgram|dns|timers|perf_hooks|worker_threads|child_process|os|process|readline)(?:\/promises)?$/;

const nondeterministicCalls: readonly (readonly [RegExp, string])[] = [
  [/\bDate\.now\b|\bnew Date\(\)|\bperformance\.now\b/, "take the time from platform.clock"],
  [/\bMath\.random\b|\brandom(?:Bytes|UUID|Int|Fill|FillSync)\b/, "take chance from platform.prng"],
  [/\bset(?:Timeout|Interval|Immediate)\(/, "take timers from platform.clock"],
  [/\bprocess\.(?:nextTick|exit|on|hrtime|getBuiltinModule)\b/, "leave the process to tools/"],
];

/** Lists each use of the real clock, randomness, timers, the process and Node's I/O modules. */
function nondeterminismIn({ path, text, imports }: Source): string[] {
  const calls = codeLines(text).flatMap(([line, number]) =>
    nondeterministicCalls
      .filter(([pattern]) => pattern.test(line))
      .map(([, instead]) => `${path}:${number}: ${instead}`),
  );
  const modules = imports.filter((name) => ioModules.test(name));
  return [...calls, ...modules.map((name) => `${path} imports ${name}`)];
}

/** The imports that remain when types are stripped. */
function runtimeImports({ path, text }: Source): string[] {
  return importsOf({ path, text: text.replaceAll(/^(?:import|export) type [^;=]*;/gm, "") });
}

/** The programs that start the simulator and the fuzzer: they pick seeds, keep time and print. */
const launchers = [
  "test/sim/main.ts",
  "test/sim/upkeep/gc-race-main.ts",
  "test/sim/scaling/main.ts",
  "test/sim/verbs/main.ts",
  "test/sim/engine/soak-record-io.ts",
  "test/sim/engine/small-batches.ts",
  "test/fuzz/main.ts",
];
/** The simulated clock is the one part of a simulation that drives the real event loop. */
const simClock = "test/sim/platform/sim-clock.ts";
/** The dashboard's page runs in browsers, which have their own clock and timers. */
const browserCode = "control/dashboard/page/";

test("everything that the simulator loads is deterministic, in any folder", () => {
  const byPath = new Map(sources.map((source) => [source.path, source]));
  const roots = sources.filter(
    ({ path }) => path.startsWith("test/sim/") && !isTest(path) && !launchers.includes(path),
  );
  // The loop also visits the imports that it adds to the map, so it finds them transitively.
  const importers = new Map(roots.map((source) => [source, "the simulator"]));
  for (const [source] of importers) {
    for (const name of runtimeImports(source)) {
      const imported = byPath.get(name);
      if (imported !== undefined && !importers.has(imported)) importers.set(imported, source.path);
    }
  }
  assert.ok(importers.has(byPath.get("control/node/brick-node.ts")!));
  const wrong = [...importers]
    .filter(([{ path }]) => path !== simClock)
    .flatMap(([source, importer]) =>
      (isIo(source.path) ? [`${source.path} does I/O`] : nondeterminismIn(source)).map(
        (finding) => `${finding} (loaded by ${importer})`,
      ),
    );
  assert.deepEqual(wrong, []);
});

test("outside tools/, only -io files use the real clock, randomness, timers and I/O", () => {
  const fuzzer = sources.filter(({ path }) => path.startsWith("test/fuzz/") && !isTest(path));
  const wrong = [...product, ...fuzzer]
    .filter(({ path }) => !isIo(path) && !isUnder(path, ["tools/", browserCode, ...launchers]))
    .flatMap(nondeterminismIn);
  assert.deepEqual(wrong, []);
});

test("every *-io.ts file does real I/O, directly or through another such file", () => {
  const doesIo = (source: Source) =>
    nondeterminismIn(source).length > 0 ||
    codeLines(source.text).some(([line]) => /\bprocess\.\w/.test(line)) ||
    runtimeImports(source).some((name) => isIo(name) || name === "koffi");
  const wrong = sources.filter((source) => isIo(source.path) && !doesIo(source));
  assert.deepEqual(
    wrong.map(({ path }) => path),
    [],
  );
});

/** The state machines, by path prefix. They take events and return effects, and never wait. */
const cores = [
  "brick/cluster/",
  "brick/logical-unit/",
  "brick/map/messages/",
  "brick/map/replica/",
  "brick/map/table/",
  "control/health/",
  "control/membership/drained.ts",
  "control/membership/keepalive.ts",
  "control/membership/lease.ts",
  "control/membership/membership.ts",
  "control/membership/quiescence.ts",
  "control/notify/problem-watch.ts",
  "control/planning/",
  "control/raft/",
  "control/state/",
  "iscsi/login/",
  "iscsi/session/admission.ts",
  "iscsi/session/command-order.ts",
  "iscsi/session/session-state.ts",
  "iscsi/session/text-exchange.ts",
  "iscsi/wire/",
];
/** The files in those folders that drive a state machine or read a snapshot, and so may wait. */
const coreDrivers = [
  "brick/cluster/snapshot-source",
  "brick/cluster/snapshot-walk",
  "brick/map/replica/log-merges",
  "brick/map/replica/recovery",
  "control/health/quorum",
  "control/raft/raft-driver",
  "control/raft/raft-folder",
  "control/raft/raft-port",
  "control/raft/raft-store",
];

test("state machines use no promises", () => {
  const wrong = product
    .filter(({ path }) => isUnder(path, cores) && !isUnder(path, coreDrivers))
    .flatMap(({ path, text }) =>
      codeLines(text)
        .filter(([line]) => /\bawait\b|\basync\s|\bPromise\b/.test(line))
        .map(([line, number]) => `${path}:${number}: ${line.trim()}`),
    );
  assert.deepEqual(wrong, []);
});

test("one file turns the blocks of a file system into bytes", () => {
  const counting = product.filter(({ text }) => /\b(?:bsize|frsize|bavail|bfree)\b/.test(text));
  assert.deepEqual(
    counting.map(({ path }) => path),
    ["brick/platform/linux/file-system-space.ts"],
  );
});

/** The files that make, send and store a brick's report of its space, and the one that reads it. */
const spaceReporters = [
  "brick/cluster/cluster-state.ts",
  "brick/cluster/space/brick-space.ts",
  "brick/upkeep/gc/gc.ts",
  "control/control-options.ts",
  "control/control.ts",
  "control/membership/keepalive.ts",
  "control/membership/space-reports.ts",
  "control/node/brick-node.ts",
  "control/state/bricks/brick-commands.ts",
];

test("whatever depends on a brick's space asks brick/cluster/space/", () => {
  const wrong = product
    .filter(({ path }) => !spaceReporters.includes(path))
    .filter(({ text }) => codeLines(text).some(([line]) => /\bpressure\b/.test(line)));
  assert.deepEqual(
    wrong.map(({ path }) => path),
    [],
  );
});

test("every path listed in these architecture rules matches an existing file", () => {
  const stale = [...layers, ...launchers, simClock, browserCode, ...cores, ...coreDrivers].filter(
    (prefix) => !sources.some(({ path }) => path.startsWith(prefix) && !isTest(path)),
  );
  assert.deepEqual(stale, []);
});

test("no file has a default export, an `export *`, or a name like utils or index", () => {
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

test("every to-do comment names its owner", () => {
  const mark = new RegExp(`\\b(?:TO${"DO"}|FIX${"ME"}|XX${"X"})\\b(?!\\([a-z])`);
  const wrong = sources.flatMap(({ path, text }) =>
    text.split("\n").flatMap((line, index) => (mark.test(line) ? [`${path}:${index + 1}`] : [])),
  );
  assert.deepEqual(wrong, []);
});

/** Returns the lines that are not comments, with their numbers. */
function codeLines(text: string): [string, number][] {
  return text
    .split("\n")
    .map((line, index): [string, number] => [line, index + 1])
    .filter(([line]) => !/^\s*(?:\/\/|\/?\*)/.test(line));
}

test("property tests are awaited, so that a counterexample fails the test that found it", () => {
  const wrong = sources.filter(({ text }) => /(?<!await )\bfc\.assert\(/.test(text));
  assert.deepEqual(
    wrong.map(({ path }) => path),
    [],
  );
});
