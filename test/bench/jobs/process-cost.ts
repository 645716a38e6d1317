import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";

/** CPU time and memory of processes, from /proc (proc(5)). */

const ticksPerSecond = Number(execFileSync("getconf", ["CLK_TCK"], { encoding: "utf8" }));

/** User and system time of all threads. */
export function cpuSeconds(pids: readonly number[]): number {
  return secondsIn(pids.map((pid) => `/proc/${pid}/stat`));
}

/** User and system time of the thread that runs each process's event loop. */
export function mainThreadSeconds(pids: readonly number[]): number {
  return secondsIn(pids.map((pid) => `/proc/${pid}/task/${pid}/stat`));
}

/** The time so far of these processes, of their children, and of this one's ended children. */
export function cpuSecondsWithChildren(pids: readonly number[]): number {
  const children = pids.flatMap(
    (pid) => readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? [],
  );
  const ended = ["self", ...pids].map((pid) => `/proc/${pid}/stat`);
  return cpuSeconds([...pids, ...children.map(Number)]) + secondsIn(ended, endedChildrenField);
}

/** Where utime and cutime are after the command name. The system's time follows each. */
const [ownField, endedChildrenField] = [11, 13];

function secondsIn(statPaths: readonly string[], field = ownField): number {
  let ticks = 0;
  for (const path of statPaths) {
    const stat = readFileSync(path, "latin1");
    // The command name in parentheses may contain spaces, so count fields after it.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    ticks += Number(fields[field]) + Number(fields[field + 1]);
  }
  return ticks / ticksPerSecond;
}

/** System calls that read: from files, cached or not, and from sockets too. */
export function readCalls(pids: readonly number[]): number {
  let calls = 0;
  for (const pid of pids) {
    calls += Number(/^syscr: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, "latin1"))![1]);
  }
  return calls;
}

/** Proportional set size: pages that the processes share, such as the program, count once. */
export function memoryBytes(pids: readonly number[]): number {
  let kib = 0;
  for (const pid of pids) {
    const rollup = readFileSync(`/proc/${pid}/smaps_rollup`, "latin1");
    kib += Number(/^Pss:\s+(\d+) kB$/m.exec(rollup)?.[1] ?? 0);
  }
  return kib * 1024;
}

/** The most resident memory that the process has ever had, shared pages included. */
export function peakMemoryBytes(pid: number): number {
  return bytesInStatus(pid, "VmHWM");
}

/** Resident memory, shared pages included. So other processes do not change the figure. */
export function residentBytes(pid: number): number {
  return bytesInStatus(pid, "VmRSS");
}

function bytesInStatus(pid: number, field: string): number {
  const status = readFileSync(`/proc/${pid}/status`, "latin1");
  return 1024 * Number(new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(status)![1]);
}

const sectorBytes = 512;

/**
 * Bytes written to the machine's disks by all processes. Per-process counters are unsuitable: they
 * charge a whole huge page for one changed byte.
 */
export function diskBytes(): number {
  const disks = new Set(readdirSync("/sys/block").filter((name) => !/^(loop|ram|zram)/.test(name)));
  let sum = 0;
  for (const line of readFileSync("/proc/diskstats", "latin1").trim().split("\n")) {
    const fields = line.trim().split(/\s+/);
    if (disks.has(fields[2]!)) sum += Number(fields[9]);
  }
  return sum * sectorBytes;
}
