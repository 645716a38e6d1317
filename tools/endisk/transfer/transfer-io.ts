import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { parseAddress, withHostFor } from "../../../brick/rpc/address.ts";
import { probePort } from "../../../control/api/blocked-ports-io.ts";
import type { FieldsOf, ReplyOf, RouteName } from "../../../control/api/client/api-call.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { type Leftovers, leftoversIn, type TransferNames, transferNames } from "./leftovers.ts";
import { type Drive, type QemuDeps, volumeDrive } from "./qemu-img-io.ts";

/**
 * What imports and exports share. A transfer never touches the access list of a volume in use: it
 * makes a volume of its own, and a host with a secret that only this process knows. It removes both
 * however it ends, except by SIGKILL or without a cluster. Then `endisk volume prune` helps.
 */

export interface TransferDeps {
  /** Calls the API; rejects with a CommandError. */
  ask<Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>): Promise<ReplyOf<Name>>;
  /** Ends the transfer, which then rejects with the signal's reason. */
  readonly signal: AbortSignal;
  readonly progress: NonNullable<QemuDeps["progress"]>;
  note(text: string): void;
  /** libiscsi reconnects for ever, so the transfer ends when its brick is down for this long. */
  readonly brickDownMsMax: number;
}

const noSpaceText =
  "the image does not fit: the cluster is full, or the project's quota is used up; see `endisk status`";

const itemsMax = 10_000;
const watchEveryMsMax = 5000;

/** Runs `act` with new names for each of the volumes, and then removes what still has them. */
export async function withTransfer<Result>(
  deps: TransferDeps,
  kind: "import" | "export",
  volumes: readonly string[],
  act: (names: readonly TransferNames[]) => Promise<Result>,
): Promise<Result> {
  const [left] = (await findLeftovers(deps)).volumes;
  if (left) deps.note(`volume ${left} seems left from a killed transfer: \`endisk volume prune\``);
  const names = volumes.map((name) => transferNames(kind, name, randomBytes(16).toString("hex")));
  try {
    return await act(names);
  } finally {
    const own = {
      volumes: names.map(({ volume }) => volume),
      hosts: names.map(({ host }) => host),
    };
    await removeLeftovers(deps, own, { force: true }).catch(({ message }: Error) => {
      deps.note(`the ${kind} could not clean up (${message}): run \`endisk volume prune\` later`);
    });
  }
}

export async function findLeftovers({ ask }: Pick<TransferDeps, "ask">): Promise<Leftovers> {
  const page = { limit: itemsMax };
  const { items: volumes } = await ask("GET /v1/volumes", page);
  const { items: hosts } = await ask("GET /v1/hosts", page);
  return leftoversIn(volumes, hosts);
}

/** Removes those that exist. Without `force`, the cluster refuses a volume that has a session. */
export async function removeLeftovers(
  { ask }: Pick<TransferDeps, "ask">,
  { volumes, hosts }: Leftovers,
  { force }: { force: boolean },
): Promise<void> {
  for (const name of volumes) {
    await unlessAbsent(ask("POST /v1/volumes/{name}/delete", { name, now: true, force }));
  }
  for (const name of hosts) await unlessAbsent(ask("POST /v1/hosts/{name}/remove", { name }));
}

/** The reply, or null if what the call names does not exist. */
export function unlessAbsent<Reply>(call: Promise<Reply>): Promise<Reply | null> {
  return call.catch((error: unknown) => {
    if (error instanceof CommandError && error.exit === exitCode.notFound) return null;
    throw error;
  });
}

/** Gives the transfer's host access to its volume, and lets `act` run `qemu-img` as that host. */
export async function asHost(
  deps: TransferDeps,
  { host }: TransferNames,
  { name, target, project, readOnly }: Volume,
  act: (host: TransferDeps & QemuDeps, volume: Drive) => Promise<void>,
): Promise<void> {
  // libiscsi knows no other hash than MD5.
  const chap = { weakest: "md5" } as const;
  const secret = (await deps.ask("POST /v1/hosts", { name: host, chap, project })).secret!;
  await deps.ask("POST /v1/volumes/{name}/allow", { name, to: host });
  const { number, portal } = await choosePortal(deps);
  const watch = new AbortController();
  const watched = { number, needsSpace: !readOnly };
  watchCluster(deps, watched, watch.signal).catch((error: unknown) => watch.abort(error));
  try {
    const signal = AbortSignal.any([deps.signal, watch.signal]);
    await act({ ...deps, signal, secret }, volumeDrive({ portal, target, host }));
  } catch (error) {
    const isFull = !readOnly && /while writing.*No space left/.test(String(error));
    throw isFull ? new CommandError(exitCode.conflict, noSpaceText) : error;
  } finally {
    watch.abort();
  }
}

/** The first portal that this machine reaches, beginning with the brick that answers the API. */
async function choosePortal({ ask }: TransferDeps): Promise<{ number: number; portal: string }> {
  const { bricks, brick: own } = await ask("GET /v1/status");
  const running = bricks
    .filter(({ reachable }) => reachable)
    .toSorted((a, b) => Number(b.number === own) - Number(a.number === own));
  const tried: string[] = [];
  for (const { number, portalAddress, peerAddress } of running) {
    // A witness has no portal.
    if (!portalAddress) continue;
    const portal = withHostFor(portalAddress, parseAddress(peerAddress).host);
    const { answer } = await probePort(portal);
    if (answer === "open") return { number, portal };
    tried.push(`${portal} (${answer})`);
  }
  const message = `no portal answers this machine: ${tried.join(", ")}; see \`endisk doctor\``;
  throw new CommandError(exitCode.unavailable, message);
}

/**
 * Rejects when the brick has been down too long, or when `signal` ends the watch. It also rejects
 * when a transfer that needs space has filled the cluster: its writes might wait for ever, and so
 * would those of all other volumes.
 */
async function watchCluster(
  deps: TransferDeps,
  { number, needsSpace }: { number: number; needsSpace: boolean },
  signal: AbortSignal,
) {
  for (let seenMs = performance.now(); performance.now() - seenMs < deps.brickDownMsMax;) {
    await sleep(Math.min(watchEveryMsMax, deps.brickDownMsMax / 4), null, { signal });
    const status = await deps.ask("GET /v1/status").catch(() => null);
    if (status?.bricks.some((brick) => brick.number === number && brick.reachable)) {
      seenMs = performance.now();
    }
    if (needsSpace && status?.health.problems.some(({ code }) => code === "space_exhausted")) {
      throw new CommandError(exitCode.conflict, noSpaceText);
    }
  }
  const time = durationText(deps.brickDownMsMax);
  const message = `brick ${number}, whose portal was in use, has been down for ${time}: try again`;
  throw new CommandError(exitCode.unavailable, message);
}
