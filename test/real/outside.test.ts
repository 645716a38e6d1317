import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pidFileHolder, readPid } from "../../tools/endisk/server/pid-file-io.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { endiskPath, runEndisk } from "../harness/endisk-io.ts";
import { freePort } from "../harness/free-port-io.ts";
import { type RunningTool, startTool } from "../harness/run-tool-io.ts";
import { waitFor } from "../harness/wait-io.ts";

/**
 * Tests how `endisk up` and bricks cope with closed pipes, closed terminals and missing addresses.
 */

class Up {
  readonly process: ChildProcess;
  readonly data: string;
  readonly #api: string;
  readonly untilSaid: RunningTool["untilSaid"];

  /** Starts `endisk up` in its own process group, as a shell does for each job. */
  constructor(t: TestContext, ports: readonly number[], before: readonly string[] = []) {
    const folder = mkdtempSync(join(tmpdir(), "endisk-outside-"));
    this.data = join(folder, "data");
    const [portal, api, listen] = ports.map((port) => `127.0.0.1:${port}`);
    this.#api = api!;
    const args = ["up", "--bricks", "1", "--capacity", "512MiB", "--data", this.data];
    args.push("--portal", portal!, "--api", api!, "--listen", listen!);
    const [program, ...rest] = [...before, endiskPath, ...args];
    const up = startTool(program!, rest, { detached: true, env: { XDG_STATE_HOME: folder } });
    [this.process, this.untilSaid] = [up.process, up.untilSaid];
    t.after(async () => {
      await endProcess(this.process, "SIGTERM");
      rmSync(folder, { recursive: true });
    });
  }

  get pidFile(): string {
    return join(this.data, "brick-1/brick.pid");
  }

  untilHealthy(): Promise<void> {
    return untilHealthIs(this.#api, 200);
  }

  /** Sends SIGHUP to every process, as a closed terminal does. */
  hangUp(): void {
    process.kill(-this.process.pid!, "SIGHUP");
  }
}

function untilHealthIs(api: string, status: number): Promise<void> {
  const ask = () => fetch(`http://${api}/health`).catch(() => null);
  return waitFor(`health ${status}`, async () => (await ask())?.status === status);
}

const threePorts = () => Promise.all([freePort(), freePort(), freePort()]);

test("the cluster keeps running after `endisk up | grep -m1 ready` closes its pipe", async (t) => {
  const up = new Up(t, await threePorts());
  await up.untilSaid(/^endisk ready/m);
  up.process.stdout!.destroy();
  up.process.stderr!.destroy();
  const pid = readPid(up.pidFile)!;
  process.kill(pid, "SIGKILL");
  // The supervisor now prints two lines into the closed pipe.
  await waitFor("another process", () => readPid(up.pidFile) !== pid);
  await up.untilHealthy();
  assert.equal(up.process.exitCode, null);
  // `npm start` forwards Ctrl-C, so the signal arrives twice. The bricks must still stop cleanly.
  up.process.kill("SIGINT");
  up.process.kill("SIGINT");
  assert.deepEqual(await once(up.process, "exit"), [0, null]);
  assert.equal(readPid(up.pidFile), null, "the brick did not end by itself");
});

test("closing the terminal stops the cluster cleanly", async (t) => {
  const up = new Up(t, await threePorts());
  await up.untilSaid(/^endisk ready/m);
  up.hangUp();
  // The shell sends a second SIGHUP after the kernel's. It must not kill the bricks.
  up.hangUp();
  assert.deepEqual(await once(up.process, "exit"), [0, null]);
  assert.ok(existsSync(up.pidFile));
  assert.equal(readPid(up.pidFile), null, "the brick did not end by itself");
});

test("with nohup, bricks keep running when the terminal closes", async (t) => {
  const up = new Up(t, await threePorts(), ["nohup"]);
  await up.untilSaid(/^endisk ready/m);
  const holder = pidFileHolder(up.pidFile);
  assert.notEqual(holder, null);
  up.hangUp();
  await up.untilHealthy();
  assert.equal(pidFileHolder(up.pidFile), holder);
  // The supervisor reports this death after it has handled the earlier signal.
  process.kill(readPid(up.pidFile)!, "SIGKILL");
  assert.doesNotMatch(await up.untilSaid(/^brick 1 died \(SIGKILL\); restarting/m), /stops/);
});

test("a brick whose portal address does not exist yet keeps running, and retries it", async (t) => {
  const ports = await threePorts();
  const [portal, api, listen] = ports.map((port) => `127.0.0.1:${port}`);
  const folder = mkdtempSync(join(tmpdir(), "endisk-outside-"));
  const env = { XDG_STATE_HOME: folder };
  const data = ["--data", join(folder, "brick")];
  const addresses = ["--portal", portal!, "--api", api!, "--listen", listen!];
  const made = await runEndisk(["init", ...data, ...addresses, "--capacity", "512MiB"], {
    env,
  });
  assert.equal(made.code, 0, made.output);
  // An address reserved for documentation: no machine has it.
  const { process: brick, untilSaid } = startTool(
    endiskPath,
    ["brick", ...data, "--portal", "203.0.113.1:3260"],
    { env },
  );
  t.after(async () => {
    await endProcess(brick, "SIGKILL");
    rmSync(folder, { recursive: true });
  });
  await untilHealthIs(api!, 503);
  await untilSaid(/^--portal: 203\.0\.113\.1:3260 is not an address .* trying again every 2 s$/m);
  assert.equal(await endProcess(brick, "SIGTERM"), 0);
});
