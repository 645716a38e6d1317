import { usualCopies } from "../../state/free-space.ts";
import type { Activity, ClusterView } from "../admin/route.ts";
import type {
  BrickSummary,
  ClusterStatus,
  DeletedVolumeSummary,
  EventSummary,
  InitiatorSummary,
  JobSummary,
  PinSummary,
  VolumeSummary,
} from "../api.ts";
import type {
  Brick,
  DeletedVolume,
  Event,
  Host,
  Live,
  Overview,
  Task,
  Traffic,
  Volume,
} from "../resources/cluster-resources.ts";
import { timeOf } from "../resources/time-text.ts";
import { healthOf } from "./health-view.ts";

/** Turns what the bricks report into what the HTTP API shows. */

export const idle: Traffic = {
  readBytesPerSecond: 0,
  writeBytesPerSecond: 0,
  readsPerSecond: 0,
  writesPerSecond: 0,
};
const newestEventsMax = 10;

export function overviewOf(
  { status, activity, events, initiators }: ClusterView,
  { brick, build }: { brick: number; build: string },
): Overview {
  const { clusterId, volumes, bricks, capacityBytes, usedBytes, freeBytes, discoveryUser } = status;
  const copies = usualCopies(volumes);
  const hosts = hostsOf(initiators, volumes, activity);
  const newest = events.map(eventOf).filter(({ internal }) => !internal);
  return {
    clusterId,
    brick,
    build,
    health: healthOf(status),
    space: {
      capacityBytes,
      usedBytes,
      freeBytes,
      writableBytes: status.writableBytes,
      copies,
      reclaimableBytes: Math.max(0, status.reclaimableBytes),
    },
    traffic: totalOf([...activity.traffic.values()]),
    // Most of those that vote must answer.
    failuresMax: Math.max(0, Math.ceil(bricks.filter(({ voter }) => voter).length / 2) - 1),
    counts: { volumes: volumes.length, bricks: bricks.length, hosts: hosts.length },
    rebalance: status.rebalance,
    ...(discoveryUser !== "" && { discoveryUser }),
    tasks: status.jobs.map(taskOf),
    events: newest.slice(-newestEventsMax).reverse(),
  };
}

export function liveOf(
  view: ClusterView,
  from: { brick: number; build: string; wallMs: () => number },
): Live {
  const { status, activity } = view;
  const bricks = bricksOf(status).map((one) => [one.number, one] as const);
  const volumes = status.volumes.map((one) => [one.name, volumeOf(one, activity)] as const);
  return {
    at: timeOf(from.wallMs()),
    overview: overviewOf(view, from),
    bricks: Object.fromEntries(bricks),
    volumes: Object.fromEntries(volumes),
  };
}

function totalOf(all: readonly Traffic[]): Traffic {
  const sum = (pick: (one: Traffic) => number) => all.reduce((total, one) => total + pick(one), 0);
  const perSecond = (one: Traffic) => one.readsPerSecond + one.writesPerSecond;
  const commands = sum(perSecond);
  return {
    readBytesPerSecond: sum((one) => one.readBytesPerSecond),
    writeBytesPerSecond: sum((one) => one.writeBytesPerSecond),
    readsPerSecond: sum((one) => one.readsPerSecond),
    writesPerSecond: sum((one) => one.writesPerSecond),
    ...(commands > 0 && {
      responseMs: sum((one) => (one.responseMs ?? 0) * perSecond(one)) / commands,
    }),
  };
}

export function volumeOf(volume: VolumeSummary, activity: Activity): Volume {
  const { open, access, loopback, attachedBrick, freeBytes, pin, ...same } = volume;
  const connected = activity.connected.get(volume.uuid) ?? [];
  return {
    ...same,
    freeBytes,
    ...(pin !== null && { pin: pinOf(pin) }),
    ...(attachedBrick > 0 && { servedBy: attachedBrick }),
    access: accessWord(volume),
    allowed: access.map(({ initiator, lun }) => ({ host: initiator, ...(lun >= 0 && { lun }) })),
    connected: connected.map(({ host, alias, brick }) => ({
      host,
      ...(alias !== "" && { alias }),
      brick,
    })),
    traffic: activity.traffic.get(volume.uuid) ?? idle,
  };
}

function pinOf({ brick, complete, progress, waitsFor }: PinSummary): NonNullable<Volume["pin"]> {
  const { doneBytes, totalBytes } = progress;
  return {
    brick,
    complete,
    ...(totalBytes > 0 && { doneBytes, totalBytes }),
    ...(waitsFor !== "" && { waitsFor }),
  };
}

function accessWord({ open, access, loopback }: VolumeSummary): Volume["access"] {
  if (open) return "everyone";
  if (loopback) return "loopback";
  return access.length === 0 ? "nobody" : "named";
}

export function deletedVolumeOf(volume: DeletedVolumeSummary): DeletedVolume {
  const { deletedMs, untilMs, ...same } = volume;
  return { ...same, deletedAt: timeOf(deletedMs), restorableUntil: timeOf(untilMs) };
}

function taskOf({ kind, brick, volume, what, progress, waitsFor }: JobSummary): Task {
  const { doneBytes, totalBytes, bytesPerSecond, leftMs } = progress;
  return {
    kind,
    what,
    ...(brick > 0 && { brick }),
    ...(volume !== undefined && { volume }),
    ...(totalBytes > 0 && { doneBytes, totalBytes }),
    ...(bytesPerSecond > 0 && { bytesPerSecond }),
    ...(leftMs > 0 && { leftSeconds: leftMs / 1000 }),
    ...(waitsFor !== "" && { waitsFor }),
  };
}

export function bricksOf({ bricks, jobs }: ClusterStatus): Brick[] {
  return bricks.map((brick) => {
    const job = jobs.find((one) => one.brick === brick.number);
    return { ...brickOf(brick), ...(job !== undefined && { task: taskOf(job) }) };
  });
}

export function brickOf(brick: BrickSummary): Brick {
  const { number, status, reachable, full, spare, growing, capacityBytes, usedBytes } = brick;
  const { memoryBytes, residentBytes, build, machine, domain } = brick;
  return {
    number,
    status: status as Brick["status"],
    reachable,
    full,
    spare,
    filling: growing,
    capacityBytes,
    usedBytes,
    ...(residentBytes > 0 && { memoryBytes: residentBytes }),
    ...(memoryBytes > 0 && { memoryBytesMax: memoryBytes }),
    ...(build !== "" && { build }),
    ...(machine !== "" && { machine }),
    ...(domain !== "" && { domain }),
    portalAddress: brick.portalAddress,
    apiAddress: brick.apiAddress,
    peerAddress: brick.peerAddress,
  };
}

/** Hosts that are known, and those that are connected to an open volume. */
export function hostsOf(
  known: readonly InitiatorSummary[],
  volumes: readonly VolumeSummary[],
  activity: Activity,
): Host[] {
  const hosts = new Map(known.map((one) => [one.name, hostOf(one)]));
  for (const { name: volume, uuid } of volumes) {
    for (const { host: name, alias, brick } of activity.connected.get(uuid) ?? []) {
      const host = hosts.get(name) ?? { name, volumes: [], connected: [] };
      host.connected.push({ volume, brick });
      if (alias !== "") host.alias = alias;
      hosts.set(name, host);
    }
  }
  return [...hosts.values()].sort((one, other) => (one.name < other.name ? -1 : 1));
}

export function hostOf(initiator: InitiatorSummary): Host {
  const { name, user, weakest, mutualUser, volumes } = initiator;
  return {
    name,
    ...(user !== "" && { chapUser: user }),
    ...(weakest !== "" && { weakest }),
    ...(mutualUser !== "" && { mutualUser }),
    volumes: volumes.map(({ name: volume, lun }) => ({ name: volume, ...(lun >= 0 && { lun }) })),
    connected: [],
  };
}

export function eventOf(event: EventSummary): Event {
  const { sequence, wallMs, severity, kind, subject, text, count, internal, by } = event;
  return {
    sequence,
    ...(wallMs > 0 && { at: timeOf(wallMs) }),
    severity,
    kind,
    subject,
    text,
    count,
    ...(by !== "" && { by }),
    internal,
  };
}
