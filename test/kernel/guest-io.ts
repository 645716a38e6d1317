import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { type RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";
import { sized } from "../tiers/run-size.ts";

/** A Linux guest under QEMU without acceleration, which runs scenarios from test/kernel/guest/. */

const cacheFolder = fileURLToPath(new URL("../../.cache/kernel-guest", import.meta.url));
const cacheFolders = { "cloud-amd64": cacheFolder, amd64: `${cacheFolder}-full` };
const buildScript = fileURLToPath(new URL("build-guest.sh", import.meta.url));
const buildMsMax = 600_000;
/** The limit for a guest that hangs. On an idle machine a run takes a minute or two. */
const lastsMsMax = 900_000;
const linesMax = 400;

/** Debian's kernels. The one for clouds is far smaller, but lacks the ALUA device handler. */
type Kernel = keyof typeof cacheFolders;

export interface Guest {
  kernel?: Kernel;
  /** Ends the guest. The reason becomes the last line of its console. */
  signal?: AbortSignal;
  /** The scenarios to run, in order and in one boot. */
  scenarios: readonly string[];
  /** "HOST:PORT" of portals 1, 2, ... on this machine's loopback. */
  portals: readonly string[];
  /** Further settings of the scenarios, by name. */
  settings?: Readonly<Record<string, string>>;
  /** Handles a request from the guest, such as "kill 2". */
  asked?: (words: readonly string[]) => void;
}

export interface GuestRun {
  /** Whether every step of every scenario passed. */
  done: boolean;
  /** The names of the steps that passed, with the guest's timestamps. */
  steps: string[];
  /** The last lines of the console. */
  console: string;
}

/** Builds the guest's kernel and initial file system; throws if that fails. */
export async function buildGuest(kernel: Kernel = "cloud-amd64"): Promise<void> {
  const args = [buildScript, cacheFolders[kernel], kernel];
  const built = await runTool("sh", args, { timeoutMs: buildMsMax });
  if (built.code !== 0) throw new Error(`build-guest.sh: exit ${built.code}: ${built.output}`);
}

export function runGuest(guest: Guest): Promise<GuestRun> {
  return new Promise((resolve, reject) => {
    const qemu = spawn("qemu-system-x86_64", qemuArgs(guest), {
      stdio: ["ignore", "pipe", "pipe"],
    });
    const run: GuestRun = { done: false, steps: [], console: "" };
    const lines: string[] = [];
    const say = (line: string) => {
      lines.push(line);
      if (lines.length > linesMax) lines.shift();
    };
    const end = (why: unknown) => {
      say(`[ended: ${why}]`);
      qemu.kill("SIGKILL");
    };
    const timer = setTimeout(end, lastsMsMax, `not done within ${lastsMsMax} ms`);
    guest.signal?.addEventListener("abort", () => end(guest.signal?.reason));
    createInterface({ input: qemu.stderr }).on("line", say);
    createInterface({ input: qemu.stdout }).on("line", (line) => {
      say(line);
      // The firmware prints control characters at the start of the first line.
      const [, verb, words] = /GUEST (\w+) ?(.*)/.exec(line) ?? [];
      if (verb === "ok") run.steps.push(words!);
      if (verb === "asks") guest.asked?.(words!.split(" "));
      if (verb === "done") run.done = true;
    });
    qemu.on("error", reject);
    qemu.on("close", () => {
      clearTimeout(timer);
      run.console = lines.join("\n");
      resolve(run);
    });
  });
}

function qemuArgs(guest: Guest): string[] {
  const folder = cacheFolders[guest.kernel ?? "cloud-amd64"];
  const ports = guest.portals.map((portal) => portal.slice(portal.lastIndexOf(":") + 1));
  const settings = {
    scenarios: guest.scenarios.join(","),
    // The address of the host's loopback in QEMU's user network.
    host: "10.0.2.2",
    ports: ports.join(","),
    targets: targetOf(""),
    ...sized({ gate: { files: 4, operations: 600 }, release: { files: 16, operations: 4000 } }),
    ...guest.settings,
  };
  const words = Object.entries(settings).map(([name, value]) => `end.${name}=${value}`);
  return [
    ...["-machine", "q35,accel=tcg", "-cpu", "max", "-m", "768", "-smp", "1"],
    ...["-nodefaults", "-nographic", "-no-reboot", "-serial", "stdio"],
    ...["-kernel", `${folder}/vmlinuz`, "-initrd", `${folder}/initrd`],
    ...["-netdev", "user,id=net0", "-device", "virtio-net-pci,netdev=net0,romfile="],
    ...["-append", `console=ttyS0 quiet mitigations=off panic=-1 ${words.join(" ")}`],
  ];
}

export function assertDone(context: TestContext, run: GuestRun): void {
  for (const step of run.steps) context.diagnostic(step);
  assert.ok(run.done, run.console);
}

export function guestOf(cluster: RealCluster, scenarios: readonly string[]): Guest {
  const portals = [1, 2, 3].map((number) => cluster.portal(number));
  return { scenarios, portals };
}
