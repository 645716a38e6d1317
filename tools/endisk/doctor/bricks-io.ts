import { lstatSync, statfsSync, statSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { join, resolve } from "node:path";
import { logFolder } from "../../../brick/log/segment-files.ts";
import { spaceOf } from "../../../brick/platform/linux/file-system-space.ts";
import { parseAddress, withHostFor } from "../../../brick/rpc/address.ts";
import { listenHost, loopbackAddressOf } from "../../../brick/rpc/listen-host-io.ts";
import { probePort } from "../../../control/api/blocked-ports-io.ts";
import { apiClient } from "../../../control/api/client/api-client-io.ts";
import { installedBricks } from "../../linux/installed-bricks-io.ts";
import { namesAt } from "../../linux/optional-files-io.ts";
import { runProgram } from "../../linux/run-program-io.ts";
import { findCluster } from "../client/find-cluster-io.ts";
import { failureOf } from "../command-line/failure.ts";
import {
  type BrickIdentity,
  readIdentity,
  withGrownDisk,
} from "../data-folder/brick-identity-io.ts";
import { shellWord } from "../runtime/program-path-io.ts";
import { pidFileHolder, pidFileIn } from "../server/pid-file-io.ts";
import { storeFolderName } from "../server/start-space-io.ts";
import {
  type CapacityFacts,
  judgeBrick,
  judgeCapacities,
  judgeLoopbackName,
  judgePeer,
  judgeProblems,
  type PeerFacts,
} from "./brick-checks.ts";
import { error, type Finding } from "./findings.ts";

const answerMsMax = 3000;

interface Peer {
  readonly number: number;
  readonly peerAddress: string;
  readonly apiAddress: string;
  readonly portalAddress?: string | undefined;
}

/** Checks the bricks that exist in these folders, and the way to every brick of their clusters. */
export async function examineBricks(folders: readonly string[]): Promise<Finding[]> {
  const findings: Finding[] = [];
  const capacities: CapacityFacts[] = [];
  const peersByCluster = new Map<string, readonly Peer[]>();
  const seenByOthers = new Map<string, Finding[]>();
  for (const folder of folders.map((given) => resolve(given))) {
    const isInstalled = installedBricks().includes(folder);
    const list = `ls -la ${shellWord(folder)}`;
    try {
      const identity = readIdentity(folder);
      if (identity === null) {
        const text = `${folder} holds no brick, though systemd is to start one there`;
        if (isInstalled) findings.push(error("brick", text, `${list}  # is its disk mounted?`));
        continue;
      }
      const { number, clusterId, peers } = identity;
      const isRunning = pidFileHolder(pidFileIn(folder)) !== null;
      findings.push(judgeBrick({ folder, number, isRunning, isInstalled }));
      capacities.push(capacityFacts(folder, identity));
      // The identity names only the bricks of the day on which this one joined.
      const status = isRunning ? await statusAt(folder) : null;
      const current = status?.bricks.filter(
        (it) => it.status !== "removed" && it.status !== "failed",
      );
      const others = peers.filter((peer) => peer.number !== number);
      if (current !== undefined || !peersByCluster.has(clusterId)) {
        peersByCluster.set(clusterId, current ?? others);
      }
      if (status !== null) seenByOthers.set(clusterId, judgeProblems(status.health.problems));
      findings.push(...(await loopbackNames(identity)));
    } catch (fault) {
      findings.push(error("brick", failureOf(fault).text, `sudo ${list}`));
    }
  }
  findings.push(...judgeCapacities(capacities), ...[...seenByOthers.values()].flat());
  const peers = [...peersByCluster.values()].flat();
  return [...findings, ...(await Promise.all(peers.map(peerFacts))).map(judgePeer)];
}

function capacityFacts(folder: string, identity: BrickIdentity): CapacityFacts {
  const log = join(folder, storeFolderName, logFolder);
  // A running brick may delete a file meanwhile.
  const sizeOf = (name: string) => lstatSync(join(log, name), { throwIfNoEntry: false })?.size ?? 0;
  return {
    folder,
    capacityBytes: identity.capacityBytes,
    nextBytes: withGrownDisk(folder, identity).capacityBytes,
    logBytes: namesAt(log).reduce((sum, name) => sum + sizeOf(name), 0),
    device: statSync(folder).dev,
    freeBytes: spaceOf(statfsSync(folder)).freeBytes,
  };
}

async function loopbackNames({ number, listen, portal, api }: BrickIdentity): Promise<Finding[]> {
  const findings: Finding[] = [];
  for (const host of new Set([listen, portal, api].map((it) => parseAddress(it).host))) {
    // The check of the ports reports a name that is unknown.
    const address = await loopbackAddressOf(host).catch(() => null);
    if (address === null || (await listenHost(host)) !== host) continue;
    findings.push(judgeLoopbackName(number, host, address));
  }
  return findings;
}

async function statusAt(folder: string) {
  const api = apiClient({ ...findCluster({ data: folder }), deadlineMs: answerMsMax });
  const reply = await api("GET /v1/status");
  return reply.ok ? reply.value : null;
}

async function peerFacts(peer: Peer): Promise<PeerFacts> {
  const { host } = parseAddress(peer.peerAddress);
  const addresses = [
    ["peer", peer.peerAddress],
    ["API", peer.apiAddress],
    ["portal", peer.portalAddress],
  ] as const;
  const ports = await Promise.all(
    addresses
      .flatMap(([role, given]) => (given ? [{ role, address: withHostFor(given, host) }] : []))
      .map(async (port) => ({ ...port, ...(await probePort(port.address)) })),
  );
  const path = await pathFacts(host, ports[0]!.from);
  return { number: peer.number, ports, ...(path && { path }) };
}

/** A switch with a smaller MTU passes logins and heartbeats, but drops the data without a word. */
async function pathFacts(host: string, from: string | undefined): Promise<PeerFacts["path"]> {
  const [device] =
    Object.entries(networkInterfaces()).find(([, own]) =>
      own?.some(({ address, internal }) => address === from && !internal),
    ) ?? [];
  if (device === undefined || from === host) return undefined;
  // In a container, /sys may show the devices of another network namespace.
  const link = await runProgram("ip", ["link", "show", "dev", device]);
  const mtu = Number(/ mtu (\d+)/.exec(link.stdout)?.[1]);
  const answers = async (bytes: number) => {
    const args = ["-c", "1", "-w", "2", "-i", "0.5", "-M", "do", "-s", String(bytes), host];
    return (await runProgram("ping", args)).exit === 0;
  };
  if (!mtu || !(await answers(56))) return undefined;
  const headerBytes = from!.includes(":") ? 48 : 28;
  return { device, mtu, passes: await answers(mtu - headerBytes) };
}
