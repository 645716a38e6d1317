import { spawn } from "node:child_process";
import { setMaxListeners } from "node:events";
import fs from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import type { InputOf, ReplyOf } from "../../../control/api/client/api-call.ts";
import { CommandError, exitCode, FaultError } from "../../exit-codes.ts";
import type { TransferDeps } from "../transfer/transfer-io.ts";
import { cachedDisk, type Disk } from "./cached-disk.ts";
import { requireDaemon } from "./disk-files-io.ts";
import { coverFolder, mountIdAt, mountTable, uncoverFolder } from "./mount-folder-io.ts";
import { openDisk, type Part } from "./open-disk-io.ts";

/**
 * Shows a volume's past in a folder, for as long as this process runs. It reads through the API, so
 * it needs no host in the cluster and no iSCSI here. Three things end a mount: this process, a
 * guard that outlives it, and the cluster's lease if the whole machine has gone.
 */

export type Mount = ReplyOf<"POST /v1/mounts">;

export interface MountDeps extends Pick<TransferDeps, "ask" | "signal" | "note"> {
  /** The command that cleans up after a kill. */
  unmountCommand(folder: string, id: string): string[];
  onReady(mount: Mount, parts: readonly Part[]): void;
}

/** Long enough for a brick to restart. A read that fails would shut a file system down. */
const outageMsMax = 120_000;
const againMs = 1000;
const lookEveryMs = 300;

/** Resolves once `signal` has ended the mount, or somebody has unmounted it. */
export async function runMount(
  deps: MountDeps,
  fields: InputOf<"POST /v1/mounts">,
  { folder, isRaw }: { folder: string; isRaw: boolean },
): Promise<void> {
  requireRoot();
  requireEmpty(folder);
  await requireDaemon();
  const mount = await deps.ask("POST /v1/mounts", fields);
  const { id } = mount;
  const guard = startGuard(deps.unmountCommand(folder, id));
  const [stop, daemonsEnd] = [new AbortController(), new AbortController()];
  const signal = AbortSignal.any([deps.signal, stop.signal]);
  setMaxListeners(0, signal, daemonsEnd.signal);
  const fail = (error: unknown) => stop.abort(error);
  try {
    keepRenewing({ ...deps, signal }, mount).catch(fail);
    await coverFolder(folder, id);
    const disk = cachedDisk(remoteDisk({ ...deps, signal }, mount));
    const daemons = { signal: daemonsEnd.signal, onEnd: fail };
    const parts = await openDisk({ folder, signal, daemons }, disk, isRaw);
    signal.throwIfAborted();
    // Somebody has unmounted it while it was being opened.
    if (mountIdAt(folder) !== id) return;
    deps.onReady(mount, parts);
    const layerCount = () => mountTable().filter(({ point }) => point === folder).length;
    const readyCount = layerCount();
    while (mountIdAt(folder) === id && layerCount() >= readyCount) {
      await sleep(lookEveryMs, null, { signal });
    }
  } catch (error) {
    if (!deps.signal.aborted) throw stop.signal.reason ?? error;
  } finally {
    stop.abort();
    await endMount(deps, folder, id).finally(() => daemonsEnd.abort());
    guard.kill("SIGKILL");
  }
}

type ClusterDeps = Pick<MountDeps, "ask" | "note">;

/** The mount's process notices this, and ends. */
export async function unmountFolder(deps: ClusterDeps, folder: string, id = mountIdAt(folder)) {
  requireRoot();
  if (id === undefined) throw new CommandError(exitCode.notFound, `END shows nothing in ${folder}`);
  await endMount(deps, folder, id);
}

/** Cleans up here first, since the cluster may be out of reach. */
async function endMount(deps: ClusterDeps, folder: string, id: string) {
  await uncoverFolder(folder, id);
  await deps.ask("POST /v1/mounts/{id}/end", { id }).catch(({ message }: Error) => {
    deps.note(`the cluster ends the mount by itself, since it could not be told: ${message}`);
  });
}

function requireRoot(): void {
  if (process.geteuid?.() === 0) return;
  const advice = "use sudo, with --preserve-env=ENDISK_API_TOKEN_FILE if you have a token";
  throw new CommandError(exitCode.refused, `only root can mount and unmount: ${advice}`);
}

function requireEmpty(path: string): void {
  const refusal = (why: string) => new CommandError(exitCode.conflict, `${path} ${why}`);
  if (mountIdAt(path)) throw refusal(`has a mount already; \`endisk unmount ${path}\` ends it`);
  if (!fs.existsSync(path) || fs.readdirSync(path).length === 0) return;
  throw refusal("is not empty, and a mount would hide its files; choose another folder");
}

/** The guard's input ends with this process, however that ends. */
function startGuard(command: readonly string[]) {
  const guard = spawn("sh", ["-c", 'read line; exec "$@"', "endisk-mount-guard", ...command], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  });
  guard.on("error", () => {}).unref();
  return guard;
}

/** While a brick restarts, the only ones to answer may be of a build that knows no mounts. */
function isOutage(error: unknown): boolean {
  if (error instanceof FaultError && error.fault.askAnother) return true;
  return error instanceof CommandError && error.exit === exitCode.unavailable;
}

/** Rejects when the cluster has ended the mount. A failure of another kind may pass. */
async function keepRenewing({ ask, signal }: MountDeps, { id, renewEverySeconds }: Mount) {
  for (;;) {
    await sleep(1000 * renewEverySeconds, null, { signal });
    await ask("POST /v1/mounts/{id}/renew", { id }).catch((error: unknown) => {
      if (isOutage(error)) return;
      if (error instanceof CommandError && error.exit === exitCode.notFound) throw error;
    });
  }
}

function remoteDisk({ ask, signal, note }: MountDeps, { id, sizeBytes }: Mount): Disk {
  let lastNote = "";
  const say = (text: string) => {
    if (text !== lastNote && !signal.aborted) note(text);
    lastNote = text;
  };
  /** All reads share one patience, or each retry of the kernel would wait as long again. */
  let outageSinceMs: number | null = null;
  const read = async (offset: number, length: number): Promise<Buffer> => {
    for (;;) {
      try {
        const bytes = await ask("GET /v1/mounts/{id}/data", { id, offset, length });
        outageSinceMs = null;
        return bytes;
      } catch (error) {
        const { message } = error as Error;
        if (isOutage(error)) outageSinceMs ??= performance.now();
        if (!isOutage(error) || performance.now() - outageSinceMs! > outageMsMax) {
          say(`a read has failed: ${message}`);
          throw error;
        }
        say(`reads wait for up to ${durationText(outageMsMax)}: ${message}`);
        await sleep(againMs, null, { signal });
      }
    }
  };
  return { sizeBytes, read };
}
