import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { WorkerProcess } from "../../../brick/backup/worker/worker-process-io.ts";
import { buildVersion } from "../../../brick/build-version-io.ts";
import { isRemoved } from "../../../brick/cluster/cluster-state.ts";
import { WrongMasterKeyError } from "../../../brick/crypt/keyring.ts";
import { memoryParts } from "../../../brick/memory/memory-budget.ts";
import { LatencyHistogram } from "../../../brick/metrics/latency-histogram.ts";
import { holdFolder } from "../../../brick/platform/linux/held-folder-io.ts";
import { openRealPlatform } from "../../../brick/platform/linux/platform-io.ts";
import type { Log } from "../../../brick/platform/log-levels.ts";
import { isNoSpace } from "../../../brick/platform/platform.ts";
import { addressText, isLoopback, parseAddress } from "../../../brick/rpc/address.ts";
import { identifyBrick } from "../../../brick/rpc/identify-brick-io.ts";
import { openNetwork, type RealNetwork } from "../../../brick/rpc/network-io.ts";
import { RealSiteNetwork } from "../../../brick/site/site-network-io.ts";
import { StoreOpenError } from "../../../brick/store/store-open.ts";
import { healthInput } from "../../../control/api/admin/cluster-status.ts";
import { ClusterWatch } from "../../../control/api/admin/cluster-watch.ts";
import type { ApiFront } from "../../../control/api/api-front-io.ts";
import { startApiServer } from "../../../control/api/api-server-io.ts";
import { joiningAt } from "../../../control/api/bricks/joining.ts";
import { attachingAt } from "../../../control/api/hosts/attaching.ts";
import { bootstrapDefault } from "../../../control/control.ts";
import { watchQuorum } from "../../../control/health/quorum.ts";
import { ExpelledError } from "../../../control/membership/expulsion.ts";
import {
  type BrickNode,
  type NodeOptions,
  openBrickNode,
} from "../../../control/node/brick-node.ts";
import { askAllStats } from "../../../control/node/brick-stats.ts";
import type { Installation } from "../../../control/node/installed-build.ts";
import { handOverWork } from "../../../control/node/planned-stop.ts";
import { hostsReturnMs } from "../../../control/node/volume-users.ts";
import { deliver } from "../../../control/notify/sending/deliver-io.ts";
import { Notifier } from "../../../control/notify/sending/notifier.ts";
import { type Portal, startPortal } from "../../../iscsi/portal.ts";
import { connectionLimitsFor } from "../../../iscsi/session/connection-limits.ts";
import { exitCode } from "../../exit-codes.ts";
import { disksUnder } from "../../linux/disks-io.ts";
import {
  type BrickOptions,
  BrickStartError,
  encryptsTraffic,
  type RunningBrick,
} from "../command-line/brick-options.ts";
import { advertisedAddresses } from "../data-folder/advertised-addresses.ts";
import {
  type BrickIdentity,
  establishIdentity,
  identityKeeper,
  markBegun,
} from "../data-folder/brick-identity-io.ts";
import { holdIndex } from "../data-folder/index-folder-io.ts";
import { namesIn } from "../data-folder/index-link-io.ts";
import { deviceClassOf } from "../disk-health/device-class.ts";
import { diskHealthReader } from "../disk-health/health-file-io.ts";
import { KeyKeeper } from "../keys/locked-folder-io.ts";
import { settleCompiler } from "../runtime/compiler-settings.ts";
import { fileSystemIdOf, ownMachine } from "../runtime/machine-io.ts";
import { replaceProcess } from "../runtime/memory-exec-io.ts";
import { settleCollector } from "../runtime/memory-settings.ts";
import { openFilesMax } from "../runtime/open-files-io.ts";
import { residentBytes } from "../runtime/unused-memory.ts";
import { ClusterAuthority } from "./authority.ts";
import { certificateOf, httpFront } from "./http-front.ts";
import { LateListener } from "./late-listener-io.ts";
import { LateNetwork } from "./late-network.ts";
import { masterKeyOf } from "./master-key-io.ts";
import { brickMetrics } from "./metrics/brick-metrics.ts";
import { CommandCounters } from "./metrics/command-counters.ts";
import { type MetricsText, metricsText } from "./metrics/metrics.ts";
import { searchPeers } from "./peer-search-io.ts";
import { takeSpareInodes, withSpareInodes } from "./spare-inodes-io.ts";
import { restartForSpace, storeFolderName, withStartSpace } from "./start-space-io.ts";

/** The folder that caches which blocks each repository holds. It can be deleted at any time. */
const backupCacheName = "backup-cache";
/** Segments' share of the limit of open files. A segment with direct I/O takes two descriptors. */
const segmentFilesShare = 1 / 8;
const segmentFilesMax = 65_536;

/**
 * Starts a brick on a real machine: builds the node on the real disk and network, then opens the
 * iSCSI portal and the admin API, and connects the metrics. `restart` is called for an upgrade.
 */
export function startBrick(
  options: BrickOptions,
  installation: Installation | undefined,
): Promise<RunningBrick> {
  // No other user may read the files of this process or its workers, whatever the folder's mode.
  process.umask(0o077);
  settleCollector(options.memoryBytes);
  return withSpareInodes(options.dataFolder, () => openBrick(options, installation));
}

async function openBrick(
  options: BrickOptions,
  installation: Installation | undefined,
): Promise<RunningBrick> {
  const folder = await openFolder(options);
  const peers = peerNetworkOf(options, folder);
  const sites = await openSiteNetwork(options);
  const latencies = new Map<string, LatencyHistogram>();
  for (const kind of ["read", "write", "unmap", "copy"])
    latencies.set(kind, new LatencyHistogram());
  let authority: ClusterAuthority | null = null;
  const node = await openNode(options, folder, peers, {
    installation,
    siteNetwork: sites.network,
    onState: (state) => authority?.onState(state),
    onOutOfServiceChange: () => authority?.notify(),
    onAnswered: (kind, elapsedMs) => latencies.get(kind)!.observe(elapsedMs),
  });
  const { identity } = folder;
  const search = peers.search(node);
  watchQuorum(node);
  new Notifier(node, deliver);
  const commands = new CommandCounters(node.store.stages);
  authority = authorityOf(node, identity, options);
  const portal = identity.witness
    ? null
    : await openPortal(options, { identity, node, authority, commands });
  if (portal === null) node.usersOf = () => [];
  node.hosts = () => portal?.opened?.hosts() ?? [];
  const diskHealth = diskHealthReader(options.dataFolder);
  node.disks = () => diskHealth()?.disks;
  node.keyFiles = folder.keys;
  const sources = brickMetrics({ node, wire: peers.wire, commands, latencies });
  const metrics = metricsText(node.number, { ...sources, diskHealth });
  const { proxy, log } = options;
  const hasPortal = () => portal?.isOpen ?? true;
  const open = () => openApi(identity, node, { metrics, proxy, log, hasPortal });
  const api = await LateListener.open({ what: "--api", open, log });
  takeSpareInodes(folder.heldFolder);
  settleCompiler();
  return {
    number: node.number,
    statusLine: () => `brick ${node.number} ${activityOf(node, portal)}`,
    ...controlsOf(node, peers),
    stop: async (deadline) => {
      search.stop();
      const quorum = hasLease(node) ? "" : " (there is no quorum)";
      deadline.waitsFor = "the other bricks to take its work over";
      await handOverWork(node, async () => portal?.opened?.dismissHosts());
      await deadline.drain(`the commands of hosts${quorum}`, portal?.close());
      await deadline.drain("the calls of the API", api.close());
      await node.close((part) => {
        deadline.waitsFor = `the brick's part "${part}" to close`;
      });
      folder.index?.release();
      await deadline.drain("the connections to other bricks", peers.close());
      await deadline.drain("the connections to other sites", sites.close());
    },
  };
}

function controlsOf(
  node: BrickNode,
  peers: PeerNetwork,
): Omit<RunningBrick, "number" | "statusLine" | "stop"> {
  const { control } = node;
  return {
    hasLease: () => hasLease(node),
    leaderState: () =>
      control.leader() === node.number && hasLease(node) ? control.state() : null,
    health: async () =>
      healthInput({ node, stats: await askAllStats(node.calls, () => control.state()) }),
    submit: async (command) => {
      const result = await control.submit(command);
      return result.ok ? null : result.fault.message;
    },
    findPeers: async (addresses) => {
      const find = async (address: string) => {
        const listener = await peers.identify(address);
        if (listener.type === "brick") control.learnPeer(listener.number, address);
      };
      await Promise.all(addresses.map(find));
    },
  };
}

function hasLease({ control, platform }: BrickNode): boolean {
  return control.leaseValid(platform.clock.nowMs());
}

function activityOf(node: BrickNode, portal: LateListener<Portal> | null): string {
  if (!hasLease(node)) return "waits for a quorum";
  if (portal === null) return "votes as a witness";
  const address = portal.opened?.address;
  return address ? `serves at ${address}` : "waits for its portal's address";
}

type BrickFolder = Awaited<ReturnType<typeof openFolder>>;

/** Reads the brick's identity and secrets, joins the cluster if it is new, and locks its index. */
async function openFolder(options: BrickOptions) {
  const { dataFolder, masterKeyFile, log } = options;
  const storeFolder = join(dataFolder, storeFolderName);
  // Check the key file before the brick joins, because joining uses up the join token.
  if (masterKeyFile !== null) masterKeyOf(dataFolder, storeFolder, masterKeyFile);
  const establish = () => establishIdentity(options);
  const { identity } = await withStartSpace(dataFolder, log, establish);
  const keys = new KeyKeeper(options, identity);
  if (identity.begun && namesIn(storeFolder).length === 0) {
    const lost = `${storeFolder} is empty, but brick ${identity.number} has stored data there`;
    throw new BrickStartError("invalid", `${lost}: mount it, or replace the brick by a new one`);
  }
  const indexRequest = { storeFolder, wanted: options.indexFolder ?? null, brick: identity, log };
  const index = await withStartSpace(dataFolder, log, () => holdIndex(indexRequest));
  const heldFolder = holdFolder(dataFolder).path;
  return { identity, keys, secrets: keys.secrets, heldFolder, storeFolder, index };
}

type PeerNetwork = ReturnType<typeof peerNetworkOf>;

/** The connections to other bricks. They need the boot number, which only the open store knows. */
function peerNetworkOf(options: BrickOptions, { identity, secrets }: BrickFolder) {
  const { log } = options;
  const { clusterId, number: self, listen } = identity;
  const member = { self, clusterId, ...secrets.held, encrypt: encryptsTraffic(options, listen) };
  const { sendQueueBytes } = memoryParts(options.memoryBytes);
  const network = new LateNetwork();
  let listener: LateListener<RealNetwork> | null = null;
  return {
    network,
    wire: () => listener?.opened ?? null,
    listen: async (boot: number) => {
      listener = await LateListener.open({
        what: "--listen",
        open: () => openNetwork({ ...member, boot, listen, log, sendQueueBytes }),
        opened: (opened) => {
          secrets.onChange = (held) => opened.useSecrets(held);
          opened.useSecrets(secrets.held);
          network.attach(opened);
        },
        log,
      });
    },
    search: (node: BrickNode) =>
      searchPeers({
        addresses: [...options.peers, ...(identity.searchAt ?? [])].filter(
          (address) => address !== listen,
        ),
        identity: member,
        log,
        found: (number, address) => node.control.learnPeer(number, address),
      }),
    identify: (address: string) => identifyBrick({ ...member, ...secrets.held }, address),
    close: () => listener?.close(),
  };
}

async function openNode(
  options: BrickOptions,
  folder: BrickFolder,
  peers: PeerNetwork,
  wiring: Pick<
    NodeOptions,
    "installation" | "siteNetwork" | "onState" | "onOutOfServiceChange" | "onAnswered"
  >,
): Promise<BrickNode> {
  const { dataFolder, masterKeyFile, memoryBytes, log } = options;
  const { identity, keys, secrets, heldFolder, storeFolder, index } = folder;
  const { clusterId, number: self, uuid } = identity;
  const { network } = peers;
  const parts = memoryParts(memoryBytes);
  const platform = await openRealPlatform({
    dataFolder: storeFolder,
    indexFolder: index?.apartFolder,
    network,
    log,
    logsTraces: () => options.logLevel?.now === "debug",
    memory: parts,
    keptFilesMax: Math.min(segmentFilesMax, Math.floor(openFilesMax() * segmentFilesShare)),
  });
  const findMaster = () => masterKeyOf(dataFolder, storeFolder, masterKeyFile);
  const master = await withStartSpace(dataFolder, log, findMaster);
  const keepIdentity = identityKeeper(options, identity);
  let ownBoot = 0;
  return openBrickNode(platform, {
    ...wiring,
    onState: (state) => {
      wiring.onState?.(state);
      keepIdentity(state, ownBoot);
      if (isRemoved(state, self)) keys.destroy();
      else keys.onState(state);
    },
    onRemoved: () => keys.destroy(),
    self,
    build: buildVersion,
    capacityBytes: identity.capacityBytes,
    memory: {
      budgetBytes: memoryBytes,
      parts,
      residentBytes,
    },
    ...(!identity.begun && { identity: { clusterId, brick: self, uuid } }),
    addresses: advertisedAddresses(identity),
    domain: identity.domain,
    machine: ownMachine(options.machine ?? ""),
    deviceClass: identity.deviceClass ?? deviceClassOf(disksUnder(storeFolder)),
    fileSystemId: fileSystemIdOf(storeFolder),
    keys: { masterKey: master.bytes, secrets, random: randomBytes },
    inquiries: network,
    restart: () => replaceProcess(),
    refuse: (why) => {
      log(why, "error");
      process.exit(exitCode.refused);
    },
    seeds: new Map(identity.peers.map((peer) => [peer.number, peer.peerAddress])),
    ...(identity.origin === "init" && { bootstrap: bootstrapDefault }),
    backupWorker: new WorkerProcess(join(heldFolder, backupCacheName), log),
    onStoreOpen: async (boot) => {
      ownBoot = boot;
      await withStartSpace(dataFolder, log, () => keys.renewSealed());
      if (index !== null) await withStartSpace(dataFolder, log, index.renewMark);
      if (!identity.begun) markBegun(heldFolder, identity);
      await peers.listen(boot);
    },
  }).catch(async (error: unknown) => {
    if (isNoSpace(error)) await restartForSpace(dataFolder, log, error);
    throw startErrorOf(error, folder, master.path);
  });
}

/** Adds the remedy to an error that the operator can mend. */
function startErrorOf(error: unknown, { storeFolder, index }: BrickFolder, masterKeyPath: string) {
  if (error instanceof ExpelledError) return new BrickStartError("invalid", error.message);
  if (error instanceof StoreOpenError && error.fault.code === "other_format") {
    return new BrickStartError("invalid", `${storeFolder}: ${error.message}`);
  }
  if (error instanceof StoreOpenError && index?.apartFolder !== undefined) {
    const where = `the log is in ${storeFolder}, the index in ${index.apartFolder}`;
    const how = "mount the right disks, or replace the brick";
    return new BrickStartError("invalid", `${error.message}; ${where}: ${how}`);
  }
  if (!(error instanceof WrongMasterKeyError)) return error;
  const sealed = join(storeFolder, error.path);
  const why = `${masterKeyPath} is not the master key that ${sealed} is sealed with`;
  return new BrickStartError("invalid", `${why}: give the right one as --master-key-file`);
}

function authorityOf(node: BrickNode, identity: BrickIdentity, { log }: BrickOptions) {
  return new ClusterAuthority({
    self: node.number,
    state: () => node.control.state(),
    isReady: () => node.control.isStateKnown() && !node.control.isOutOfService,
    refresh: (withinMs) => node.control.refresh(withinMs),
    secrets: node.secrets,
    // Treat the portal as local only if its announced address is too; else it may be proxied.
    loopback: [identity.portal, identity.announce].every((address) =>
      isLoopback(parseAddress(address).host),
    ),
    log,
  });
}

/** A brick whose site port is closed can still call other sites. */
async function openSiteNetwork({ site, log }: BrickOptions) {
  const network = new RealSiteNetwork(site ? addressText(site.advertise) : null);
  const open = async () => (site ? network.openPort(addressText(site.listen)) : network);
  const listener = await LateListener.open({ what: "--site-listen", open, log });
  return { network, close: () => listener.close() };
}

interface PortalDeps {
  identity: BrickIdentity;
  node: BrickNode;
  authority: ClusterAuthority;
  commands: CommandCounters;
}

function openPortal(
  { memoryBytes, log }: BrickOptions,
  deps: PortalDeps,
): Promise<LateListener<Portal>> {
  const { identity, node, authority, commands } = deps;
  const { connectionBytes, commandDataBytes } = memoryParts(memoryBytes);
  const limits = connectionLimitsFor({
    memoryBytes: connectionBytes,
    openFilesMax: openFilesMax(),
  });
  const open = () =>
    startPortal({
      listen: identity.portal,
      announce: identity.announce,
      tag: identity.number,
      directory: node.volumes,
      holds: node.holds,
      authority,
      connectionLimits: limits,
      commandDataBytes,
      log,
      metrics: commands,
      trace: node.platform.trace,
      onNameShared: (shared) => void node.control.submit({ type: "noteSharedName", ...shared }),
    });
  return LateListener.open({
    what: "--portal",
    open,
    opened: (opened) => {
      const { boot } = node.store.superblock;
      // After a restart, report a volume's sessions as unknown until hosts could reconnect.
      const knownFromMs = boot === 1 ? 0 : performance.now() + hostsReturnMs;
      node.usersOf = (uuid) => (performance.now() < knownFromMs ? null : opened.usersOf(uuid));
      node.sessions = () => ({ count: opened.hosts().length, max: limits.sessionsMax });
      log(`brick ${node.number} (boot ${boot}): portal ${opened.address}`, "info");
    },
    log,
  });
}

function openApi(
  identity: BrickIdentity,
  node: BrickNode,
  parts: {
    metrics: MetricsText;
    proxy: BrickOptions["proxy"];
    log: Log;
    hasPortal: () => boolean;
  },
): Promise<ApiFront> {
  const { metrics, proxy, log, hasPortal } = parts;
  const allMetrics = () => metrics({ withNames: true });
  const { host, port } = parseAddress(identity.api);
  const watch = new ClusterWatch(node);
  return startApiServer({
    host,
    port,
    joining: joiningAt(node),
    attaching: attachingAt({ node, random: randomBytes }),
    secret: () => node.secrets.current,
    metrics,
    certificate: certificateOf(node),
    http: httpFront(node, { metrics: allMetrics, publicUrl: proxy?.publicUrl, watch }),
    isRecovered: () => watch.isRecovered(),
    trustedProxies: proxy?.trusted ?? [],
    health: () => {
      const { control, store } = node;
      const ready = hasPortal() && hasLease(node);
      const { usedBytes, capacityBytes, full } = store.space();
      const leader = control.leader();
      const { boot } = store.superblock;
      return { ready, facts: { brick: node.number, boot, leader, usedBytes, capacityBytes, full } };
    },
    log,
  });
}
