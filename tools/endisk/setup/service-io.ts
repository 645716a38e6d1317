import { chmodSync, statSync } from "node:fs";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { shellUnit, unitOf } from "../../linux/brick-units.ts";
import { outputOf, runProgram } from "../../linux/run-program-io.ts";
import { UsageError } from "../command-line/options.ts";
import { pidFileHolder, pidFileIn } from "../server/pid-file-io.ts";

/** Hands a brick's folder to systemd, which runs it as the package's user. */

const user = "endisk";
/** Giving a used folder to the user visits all its files. */
const chownMsMax = 600_000;
const logLines = 5;

/** Throws unless this process can install bricks. */
export async function requirePackage(): Promise<void> {
  if (process.getuid?.() !== 0) {
    throw new CommandError(exitCode.refused, "setup installs services: run it with sudo");
  }
  const unit = await runProgram("systemctl", ["show", "--value", "-p", "LoadState", unitOf("/x")]);
  if (unit.stdout.trim() === "loaded") return;
  const others =
    "`endisk up` runs a trial, and `endisk init` and `endisk brick` run in the foreground";
  throw new UsageError(`setup needs systemd and END's Debian package; without them, ${others}`);
}

export async function serviceUser(): Promise<{ uid: number; gid: number }> {
  const idOf = async (option: string) => Number(await outputOf(runProgram, "id", [option, user]));
  return { uid: await idOf("-u"), gid: await idOf("-g") };
}

/** Starts the brick now and at every boot. It does not wait. Harmless if the brick runs. */
export async function installBrick(folder: string): Promise<void> {
  const holder = pidFileHolder(pidFileIn(folder));
  if (holder !== null && (await stateOf(folder)) === "stopped") {
    throw new CommandError(exitCode.inUse, `${folder} is in use by ${holder}: stop it first`);
  }
  const { uid } = await serviceUser();
  // chown changes the folder itself last, so an interrupted run is repeated.
  if (statSync(folder).uid !== uid) {
    chmodSync(folder, 0o700);
    await outputOf(runProgram, "chown", ["-RhP", `${user}:`, folder], { timeoutMs: chownMsMax });
  }
  await runProgram("systemctl", ["reset-failed", unitOf(folder)]);
  await outputOf(runProgram, "systemctl", ["enable", "--now", "--no-block", unitOf(folder)]);
  // systemctl does not sync its link, and a brick without it would stay down after a power cut.
  await runProgram("sync", ["--file-system", "/etc/systemd/system"]);
}

/** Throws with the end of the brick's log if systemd has given up on it. */
export async function requireNotFailed(folder: string): Promise<void> {
  const { stdout } = await runProgram("systemctl", ["is-failed", unitOf(folder)]);
  if (stdout.trim() === "failed") throw await startFailure(folder, "does not start");
}

export async function startFailure(folder: string, what: string): Promise<CommandError> {
  const args = ["--unit", unitOf(folder), "--lines", String(logLines), "--output", "cat"];
  const { stdout } = await runProgram("journalctl", args);
  const more = `\`journalctl -u ${shellUnit(folder)}\` ends with`;
  return new CommandError(
    exitCode.failed,
    `the brick in ${folder} ${what}; ${more}:\n${stdout.trimEnd()}`,
  );
}

async function stateOf(folder: string): Promise<"stopped" | "running"> {
  const { stdout } = await runProgram("systemctl", ["is-active", unitOf(folder)]);
  return ["inactive", "failed"].includes(stdout.trim()) ? "stopped" : "running";
}
