import childProcess from "node:child_process";
import fs from "node:fs";
import { createRequire, syncBuiltinESMExports } from "node:module";

/**
 * Node.js loads this before the node plugin. It interrupts the plugin right after each step that is
 * not yet in /run/steps, and adds it there. A step is a program or a change of a file.
 * /run/plan has two lines, each a pattern of steps:
 *
 * 1. After these, the plugin gets a kill -9.
 * 2. After these, the plugin lives, but the program dies. So do all that follow, before they act,
 *    until the test removes /run/interrupted.
 *
 * The emulated host needs 8 s to load the plugin's modules. So this process only loads them, and
 * forks whenever the plugin has died. Each child runs the plugin from its first line.
 */

/** These change nothing, so a kill after them leaves what one after the step before has left. */
const onlyReads =
  /^(?:blkid|od|sg_|dd if=|dmsetup info|dumpe2fs|modprobe|udevadm settle|multipath -[dt])|--version| show /;

/** @param {string} path */
const linesOf = (path) => fs.readFileSync(path, "utf8").split("\n");

/**
 * What kill(2) is to end after a step: 0 for the plugin's process group, or "$$" for the program.
 * @param {string} step
 */
function victimOf(step) {
  if (onlyReads.test(step) || linesOf("/run/steps").includes(step)) return undefined;
  const patterns = linesOf("/run/plan");
  return ["0", "$$"].find((_, at) => patterns[at] && new RegExp(patterns[at]).test(step));
}

const { spawn } = childProcess;
/** @type {(program: string, args: string[], options: object) => unknown} */
const spawnAndKill = (program, args, options) => {
  if (fs.existsSync("/run/interrupted")) return spawn("sh", ["-c", "kill -9 $$"], options);
  let step = [program, ...args].join(" ").replace(/^nsenter .*? -- /, "");
  // The marker is written and erased with the same arguments.
  if (program === "dd" && linesOf("/run/steps").some((line) => /^mkfs/.test(line)))
    step += " again";
  const victim = victimOf(step);
  if (victim === undefined) return spawn(program, args, options);
  const script = `"$@"; echo "$0" >>/run/steps; : >/run/interrupted; kill -9 ${victim}`;
  return spawn("sh", ["-c", script, step, program, ...args], options);
};
Object.assign(childProcess, { spawn: spawnAndKill });

/** A record is written several times, and this tells the versions apart. */
let version = "";
/** @type {(name: string, args: unknown[]) => void} */
function killAfterChange(name, [path, text]) {
  if (name === "writeFileSync") version = /"isStaged": \w+/.exec(String(text))?.[0] ?? "";
  const step = `${name} ${path} ${/\.new$/.test(String(path)) ? version : ""}`.trim();
  if (!/\/var\/lib\/(?!.*\.sock$)/.test(step) || victimOf(step) !== "0") return;
  fs.appendFileSync("/run/steps", `${step}\n`);
  fs.appendFileSync("/run/interrupted", "");
  process.kill(0, "SIGKILL");
}
for (const name of /** @type {const} */ (["writeFileSync", "renameSync", "rmSync"])) {
  const original = fs[name];
  /** @param {unknown[]} args */
  const watched = (...args) => {
    Reflect.apply(original, fs, args);
    killAfterChange(name, args);
  };
  Object.assign(fs, { [name]: watched });
}
for (const name of /** @type {const} */ (["mkdir", "writeFile", "rmdir", "unlink"])) {
  const original = fs.promises[name];
  /** @param {unknown[]} args */
  const watched = async (...args) => {
    await Reflect.apply(original, fs.promises, args);
    killAfterChange(name, args);
  };
  Object.assign(fs.promises, { [name]: watched });
}
syncBuiltinESMExports();

const launcher = `file://${process.argv[1]}`;
for (const name of [
  ...["../csi/node/node-plugin", "../csi/node/registration-io", "../csi/identity", "commands/csi"],
  "../csi/node/node-host-io",
  ...["root-command", "command-line/variables", "runtime/memory-settings"],
]) {
  await import(new URL(`${name}.js`, launcher).href);
}

// A child has none of the other threads, so Node.js must run with --single-threaded.
const library = createRequire(launcher)("koffi").load(null);
const madvise = library.func("int madvise(uintptr_t, size_t, int)");
const [fork, wait] = [library.func("int fork()"), library.func("int wait(void *)")];
// V8 keeps its heap from children, so MADV_DOFORK is set for the whole address space.
const [addressBytes, doFork] = [2 ** 47, 11];
for (;;) {
  madvise(0, addressBytes, doFork);
  if (fork() === 0) break;
  wait(null);
}
library.func("int setsid()")();
library.func("int uv_loop_fork(void *)")(library.func("void *uv_default_loop()")());
