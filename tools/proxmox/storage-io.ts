import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { faultReply } from "../../control/api/api.ts";
import { apiOver, warningsIn } from "../../control/api/client/api-call.ts";
import { tokenSender, untrustedText } from "../../control/api/client/token-client-io.ts";
import type { Protection } from "../../control/api/resources/cluster-resources.ts";
import { apiAddressesAmong } from "../endisk/command-line/token-file.ts";
import { protectionAmong, type Settings } from "../endisk/command-line/volume-settings.ts";
import { CommandError, exitCode } from "../exit-codes.ts";
import { bindToken, type Cluster, unwrap } from "./cluster.ts";
import {
  proxmoxIdOf,
  readTokenFile,
  type TokenFile,
  tokenPathOf,
  writeTokenFile,
} from "./config-folder-io.ts";
import { expireUndoSnapshots } from "./undo-snapshots.ts";

/**
 * One storage of Proxmox: its connections to the cluster, and its free space. Proxmox asks for the
 * status every 10 s, and its web interface stalls until the answer comes. So the question only
 * starts a poll, and is answered from an earlier one if that takes long.
 */

/** A request to a frozen brick is given up in time to try another one under Proxmox's lock. */
const quickChangeMsMax = 15_000;
/** A rollback holds no lock, and has several steps. A retry cancels it, so it gets time to end. */
const rollbackMsMax = 60_000;
const pollMsMax = 30_000;
const pollWaitMs = 1000;
const spaceAgeMsMax = 60_000;
const upkeepEveryMs = 5 * 60_000;

interface Space {
  readonly protections: readonly Protection[];
  /** With all copies. */
  readonly usedBytes: number;
}

export class Storage {
  readonly name: string;
  readonly #configFolder: string;
  readonly #tokenPath: string;
  readonly #log: (line: string) => void;
  #connection: { file: TokenFile; send: ReturnType<typeof tokenSender> } | undefined;
  /** The token that this cluster of Proxmox may use, and when that must be checked again. */
  #bound = { token: "", untilMs: 0 };
  #polling: Promise<void> | undefined;
  #polled: { atMs: number; outcome: Space | Error } | undefined;
  #upkeepDueMs = 0;

  constructor(name: string, configFolder: string, log: (line: string) => void) {
    this.name = name;
    this.#configFolder = configFolder;
    this.#tokenPath = tokenPathOf(configFolder, name);
    this.#log = log;
  }

  /** Reads the token file anew, as any node may replace it. Nothing is sent after `signal`. */
  async connect(signal: AbortSignal, warnings: string[] = []): Promise<Cluster> {
    const renew = `run \`endisk proxmox add ${this.name}\` with --replace, or with a new --token-file if the bricks are elsewhere`;
    const file = await readTokenFile(this.#tokenPath);
    if (file === null)
      throw new CommandError(exitCode.refused, `${this.#tokenPath} is missing; ${renew}`);
    if (!isDeepStrictEqual(file, this.#connection?.file)) {
      this.#connection = { file, send: tokenSender(file) };
    }
    const { send } = this.#connection!;
    const api = apiOver(async (request) => {
      const changeMsMax = request.route.endsWith("/rollback") ? rollbackMsMax : quickChangeMsMax;
      const reply = await untilAborted(signal, send(request, { signal, changeMsMax }));
      warnings.push(...warningsIn(reply));
      if (reply.ok) return reply;
      const { code, message } = reply.fault;
      if (message.includes(untrustedText)) {
        return faultReply(code, `${message}; if the cluster has a new certificate, ${renew}`);
      }
      if (code !== "sign_in") return reply;
      throw new CommandError(
        exitCode.refused,
        `the cluster refuses this storage's token; ${renew}`,
      );
    });
    const cluster = { api, project: file.project };
    if (this.#bound.token !== file.token || performance.now() > this.#bound.untilMs) {
      const isBound = await bindToken(cluster, await proxmoxIdOf(this.#configFolder));
      const untilMs = isBound ? Infinity : performance.now() + upkeepEveryMs;
      this.#bound = { token: file.token, untilMs };
    }
    return cluster;
  }

  /** Both figures are before copies, as a guest counts them. Throws while it is offline. */
  async space(settings: Settings): Promise<{ freeBytes: number; usedBytes: number }> {
    this.#polling ??= this.#poll();
    await Promise.race([this.#polling, sleep(pollWaitMs)]);
    if (this.#polled === undefined || performance.now() - this.#polled.atMs > spaceAgeMsMax) {
      throw noAnswer();
    }
    const { outcome } = this.#polled;
    if (outcome instanceof Error) throw outcome;
    const { availableBytes = 0, cost = 1 } = protectionAmong(outcome.protections, settings) ?? {};
    return {
      freeBytes: Math.floor(availableBytes),
      usedBytes: Math.ceil(outcome.usedBytes / cost),
    };
  }

  async #poll(): Promise<void> {
    const outcome = await this.#askSpace().catch((error: Error) => error);
    const atMs = performance.now();
    [this.#polled, this.#polling] = [{ atMs, outcome }, undefined];
    if (outcome instanceof Error || atMs < this.#upkeepDueMs) return;
    this.#upkeepDueMs = atMs + upkeepEveryMs;
    this.#doUpkeep().catch(({ message }: Error) => this.#log(`storage ${this.name}: ${message}`));
  }

  async #askSpace(): Promise<Space> {
    const { api, project: name } = await this.connect(AbortSignal.timeout(pollMsMax));
    const { usedBytes } = unwrap(await api("GET /v1/projects/{name}", { name }));
    return { usedBytes, protections: unwrap(await api("GET /v1/codes")).items };
  }

  async #doUpkeep(): Promise<void> {
    const cluster = await this.connect(AbortSignal.timeout(upkeepEveryMs));
    await this.#followBricks(cluster);
    await expireUndoSnapshots(cluster);
  }

  /** Over the years, all bricks that the token file names may be replaced. */
  async #followBricks({ api }: Cluster): Promise<void> {
    const { clusterId, portals = [] } = unwrap(await api("GET /v1/overview"));
    const addresses = apiAddressesAmong(portals);
    const file = await readTokenFile(this.#tokenPath);
    if (file?.clusterId !== clusterId || addresses.length === 0) return;
    if (!isDeepStrictEqual(addresses, file.addresses)) {
      await writeTokenFile(this.#tokenPath, { ...file, addresses });
    }
  }
}

function noAnswer(): CommandError {
  return new CommandError(exitCode.unavailable, "END does not answer in time; see `endisk status`");
}

/** Settles as `work` does, or rejects when `signal` aborts. */
export function untilAborted<Value>(signal: AbortSignal, work: Promise<Value>): Promise<Value> {
  const { promise, reject } = Promise.withResolvers<never>();
  const abort = () => reject(noAnswer());
  if (signal.aborted) abort();
  signal.addEventListener("abort", abort);
  return Promise.race([promise, work]).finally(() => signal.removeEventListener("abort", abort));
}
