import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { endProcess } from "../../harness/end-process-io.ts";
import { freePort } from "../../harness/free-port-io.ts";
import { runTool } from "../../harness/run-tool-io.ts";

/** tgtd, Linux's iSCSI target in user space. */

const target = "iqn.2026-11.endisk.bench:beside";

export class Tgt {
  /** The iSCSI URL of each LUN. */
  readonly urls: readonly string[];
  readonly #child: ChildProcess;
  readonly #env: NodeJS.ProcessEnv;

  private constructor(child: ChildProcess, urls: readonly string[], env: NodeJS.ProcessEnv) {
    this.#child = child;
    this.urls = urls;
    this.#env = env;
  }

  /** `stores` has the options of tgtadm that name the backing store of each LUN. */
  static async start(folder: string, stores: readonly (readonly string[])[]): Promise<Tgt> {
    const port = await freePort();
    const env = { TGT_IPC_SOCKET: join(folder, "tgt.sock") };
    const portal = `127.0.0.1:${port}`;
    const child = spawn("tgtd", ["-f", "--iscsi", `portal=${portal}`], {
      stdio: "ignore",
      env: { ...process.env, ...env },
    });
    await new Promise<void>((resolve, reject) => {
      child.once("spawn", resolve);
      child.once("error", ({ message }) => {
        reject(new Error(`${message}: apt-get install tgt, or measure with --no-tgt`));
      });
    });
    // LUNs start at 1, because tgtd uses LUN 0 itself.
    const urls = stores.map((_, at) => `iscsi://${portal}/${target}/${at + 1}`);
    const tgt = new Tgt(child, urls, env);
    try {
      await tgt.#admin("target", "new", ["-T", target], 50);
      for (const [at, store] of stores.entries()) {
        await tgt.#admin("logicalunit", "new", ["--lun", String(at + 1), ...store]);
      }
      await tgt.#admin("target", "bind", ["-I", "ALL"]);
    } catch (error) {
      await tgt.stop();
      throw error;
    }
    return tgt;
  }

  get pid(): number {
    return this.#child.pid!;
  }

  async #admin(mode: string, op: string, args: string[], attemptsMax = 1): Promise<void> {
    const words = ["--lld", "iscsi", "--mode", mode, "--op", op, "--tid", "1", ...args];
    for (let attempt = 1; ; attempt += 1) {
      const { code, output } = await runTool("tgtadm", words, { env: this.#env });
      if (code === 0) return;
      if (attempt >= attemptsMax) throw new Error(`tgtadm ${words.join(" ")}: ${output}`);
      await sleep(100);
    }
  }

  async stop(): Promise<void> {
    await endProcess(this.#child, "SIGKILL");
  }
}
