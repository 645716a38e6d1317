import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pidFileHolder, readPid } from "../../tools/endisk/server/pid-file-io.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { endiskPath, runEndisk } from "../harness/endisk-io.ts";
import { freePort } from "../harness/free-port-io.ts";

/**
 * Tests how `endisk up` and bricks cope with closed pipes, closed terminals and missing addresses.
 */

class Up {
  readonly process: ChildProcess;
  readonly data: string;
  readonly #api: string;
  #output = "";

  /** Starts `endisk up` in its own process group, as a shell does for each job. */
  constructor(t: TestContext, ports: readonly number[], before: readonly string[] = []) {
    const folder = mkdtempSync(join(tmpdir(), "endisk-outside-"));
    this.data = join(folder, "data");
    const [portal, api, listen] = ports.map((port) => `127.0.0.1:${port}`);
    this.#api = api!;
    const args = ["up", "--bricks", "1", "--capacity", "512MiB", "--data", this.data];
    args.push("--portal", portal!, "--api", api!, "--listen", listen!);
    const [program, ...rest] = [...before, endiskPath, ...args];
    this.process = spawn(program!, rest, {
      detached: true,
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...process.env, XDG_STATE_HOME: folder },
    });
    for (const stream of [this.process.stdout!, this.process.stderr!]) {
      stream.on("data", (bytes: Buffer) => {
        this.#output += bytes.toString("utf8");
      });
    }
    t.after(async () => {
      await endProcess(this.process, "SIGTERM");
      rmSync(folder, { recursive: true });
    });
  }

  get pidFile(): string {
    return join(this.data, "brick-1/brick.pid");
  }

  async untilReady(t: TestContext): Promise<void> {
    const isReady = () => assert.match(this.#output, /^endisk ready/m);
    await t.waitFor(isReady, { interval: 50, timeout: 60_000 });
  }

  async untilHealthy(t: TestContext): Promise<void> {
    const isHealthy = async () => {
      assert.equal((await fetch(`http://${this.#api}/health`)).status, 200);
    };
    await t.waitFor(isHealthy, { interval: 50, timeout: 60_000 });
  }

  /** Sends SIGHUP to every process, as a closed terminal does. */
  hangUp(): void {
    process.kill(-this.process.pid!, "SIGHUP");
  }
}

const threePorts = () => Promise.all([freePort(), freePort(), freePort()]);

test("the cluster keeps running after `endisk up | grep -m1 ready` closes its pipe", async (t) => {
  const up = new Up(t, await threePorts());
  await up.untilReady(t);
  up.process.stdout!.destroy();
  up.process.stderr!.destroy();
  const pid = readPid(up.pidFile)!;
  process.kill(pid, "SIGKILL");
  // The supervisor now prints two lines into the closed pipe.
  await t.waitFor(() => assert.notEqual(readPid(up.pidFile), pid), { timeout: 30_000 });
  await up.untilHealthy(t);
  assert.equal(up.process.exitCode, null);
  // `npm start` forwards Ctrl-C, so the signal arrives twice. The bricks must still stop cleanly.
  up.process.kill("SIGINT");
  up.process.kill("SIGINT");
  assert.deepEqual(await once(up.process, "exit"), [0, null]);
  assert.equal(readPid(up.pidFile), null, "the brick did not end by itself");
});

test("closing the terminal stops the cluster cleanly", async (t) => {
  const up = new Up(t, await threePorts());
  await up.untilReady(t);
  up.hangUp();
  // The shell sends a second SIGHUP after the kernel's. It must not kill the bricks.
  up.hangUp();
  assert.deepEqual(await once(up.process, "exit"), [0, null]);
  assert.ok(existsSync(up.pidFile));
  assert.equal(readPid(up.pidFile), null, "the brick did not end by itself");
});

test("with nohup, bricks keep running when the terminal closes", async (t) => {
  const up = new Up(t, await threePorts(), ["nohup"]);
  await up.untilReady(t);
  const holder = pidFileHolder(up.pidFile);
  assert.notEqual(holder, null);
  up.hangUp();
  up.process.kill("SIGCONT");
  await new Promise((resolve) => setTimeout(resolve, 1_000));
  assert.equal(up.process.exitCode, null);
  assert.equal(pidFileHolder(up.pidFile), holder);
  await up.untilHealthy(t);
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
  const brick = spawn(endiskPath, ["brick", ...data, "--portal", "203.0.113.1:3260"], {
    stdio: ["ignore", "ignore", "pipe"],
    env: { ...process.env, ...env },
  });
  t.after(async () => {
    await endProcess(brick, "SIGKILL");
    rmSync(folder, { recursive: true });
  });
  let output = "";
  brick.stderr.on("data", (bytes: Buffer) => {
    output += bytes.toString("utf8");
  });
  const answers = async () => assert.equal((await fetch(`http://${api}/health`)).status, 503);
  await t.waitFor(answers, { interval: 50, timeout: 60_000 });
  assert.match(
    output,
    /^--portal: 203\.0\.113\.1:3260 is not an address .* trying again every 2 s$/m,
  );
  assert.equal(await endProcess(brick, "SIGTERM"), 0);
});
