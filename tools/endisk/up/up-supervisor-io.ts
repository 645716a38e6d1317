import { spawn } from "node:child_process";
import { exitCode } from "../../exit-codes.ts";
import { ignoresHangup, outliveReaders, sayLine } from "../command-line/output-io.ts";
import { saveCompiledCode } from "../runtime/compiled-code-io.js";
import type { PidFile } from "../server/pid-file-io.ts";
import { Supervisor } from "./supervisor-io.ts";
import type { TakeFault, ToStarter, ToSupervisor } from "./up-messages.ts";

/**
 * The long-lived process of `endisk up`. Keep its imports few: they take memory as long as the
 * cluster runs.
 */

/** Signals this close together count as one, since `npm start` delivers a Ctrl-C twice. */
const sameRequestMs = 500;

outliveReaders();
const [program, ...args] = process.argv.slice(1);
const starter = spawn(process.execPath, [...process.execArgv, program!, ...args, "--supervised"], {
  stdio: ["inherit", "inherit", "inherit", "ipc"],
});
let pidFile: PidFile | null = null;
/** Null until the setup process has validated the options. */
let supervisor: Supervisor | null = null;
let stopAskedMs: number | null = null;

starter.on("message", (message: ToSupervisor) => {
  if (message.is === "take") {
    void take(message.pidFile).then((fault) => tell({ is: "taken", fault }));
  } else if (message.is === "start") {
    supervisor?.start(message.brick);
  } else if (message.is === "drop") {
    supervisor?.drop(message.number);
  } else {
    const { restart, runtime } = message;
    const onDeath = (number: number, isGone: boolean) => tell({ is: "died", number, isGone });
    supervisor = new Supervisor({ restart, runtime, log: sayLine, onDeath });
  }
});

function tell(news: ToStarter): void {
  if (starter.connected) starter.send(news, () => {});
}

async function take(path: string): Promise<TakeFault | null> {
  try {
    // Imported late, so that it loads while the setup process parses the options.
    const { takePidFile } = await import("../server/pid-file-io.ts");
    pidFile = await takePidFile(path);
    return null;
  } catch (error) {
    const { name, message, code, syscall, path } = error as NodeJS.ErrnoException;
    return { name, message, code, syscall, path };
  }
}

starter.on("error", (error) => {
  sayLine(`endisk cannot start: ${error.message}`);
  void end(exitCode.failed);
});

// If the setup process fails, it has printed its own error, unless it was killed.
starter.on("close", (code, signal) => {
  if (stopAskedMs !== null) return;
  if (code === exitCode.done && supervisor !== null) {
    saveCompiledCode();
    return;
  }
  if (signal !== null) sayLine(`endisk was stopped by ${signal} before the cluster was ready`);
  void end(code ?? exitCode.failed);
});

for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.on(signal, () => {
    if (stopAskedMs === null) stop();
    // A second stop signal kills the bricks at once.
    else if (performance.now() - stopAskedMs > sameRequestMs) supervisor?.kill();
  });
}
// The terminal was closed. Both the shell and the kernel may send this.
process.on("SIGHUP", () => {
  if (stopAskedMs === null && !ignoresHangup()) stop();
});

function stop(): void {
  stopAskedMs = performance.now();
  starter.kill();
  if (supervisor !== null) sayLine("endisk stops: waiting for the bricks");
  void end(exitCode.done);
}

async function end(code: number): Promise<void> {
  if (supervisor !== null) {
    await supervisor.stop();
    sayLine("endisk stopped");
  }
  pidFile?.release();
  process.exit(code);
}
