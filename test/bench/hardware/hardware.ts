import { MiB } from "../../../brick/sizes.ts";
import type { Job } from "../jobs/jobs.ts";

/**
 * On loopback and one fast disk, the processor is the limit. END's users wait for links and disks.
 * This is the model of those, and the rate that no storage system can pass on them.
 */

/** The fields are in the order of `struct timing` in disk-model.c. */
interface DiskTiming {
  /** The first five occupy the disk, which does one thing at a time. */
  readonly commandUs: number;
  readonly seekUs: number;
  readonly readMibUs: number;
  readonly writeMibUs: number;
  readonly flushUs: number;
  /** A further wait of each read, during which the disk serves other commands. */
  readonly readWaitUs: number;
  /**
   * If not 0, a write is durable after this further wait, and is answered then. That stands for a
   * flush that holds up no other command, which a loop device cannot pass on.
   */
  readonly writeWaitUs: number;
}

export const diskTimings = {
  /** Consumer SATA flash: 520 and 420 MB/s. */
  ssd: timing([15, 0, 2000, 2500, 2000, 100, 0]),
  /** Consumer NVMe flash: 2,100 and 1,050 MB/s. */
  nvme: timing([5, 0, 500, 1000, 0, 80, 500]),
  /** A spinning disk: 160 MB/s. A flush costs the seek of the next command. */
  hdd: timing([50, 7000, 6500, 6500, 0, 0, 0]),
} as const;
export type DiskKind = keyof typeof diskTimings;

/** What each machine has: one disk, or a small flash disk beside a spinning one. */
export const machineDisks = {
  ssd: ["ssd"],
  nvme: ["nvme"],
  hdd: ["hdd"],
  "ssd+hdd": ["ssd", "hdd"],
} as const satisfies Record<string, readonly DiskKind[]>;
export type MachineDisks = keyof typeof machineDisks;

function timing(us: readonly [number, number, number, number, number, number, number]): DiskTiming {
  const [commandUs, seekUs, readMibUs, writeMibUs, flushUs, readWaitUs, writeWaitUs] = us;
  return { commandUs, seekUs, readMibUs, writeMibUs, flushUs, readWaitUs, writeWaitUs };
}

export interface Hardware {
  /** Machines with a disk, numbered from 1. One more has no disk, and is for a client outside. */
  readonly machines: number;
  readonly disk: MachineDisks;
  readonly linkMbit: number;
  readonly copies: number;
  /** Links, disks and END's clock are this many times slower, so that processors are no limit. */
  readonly slowdown: number;
}

/** All disks, machine by machine. A disk is small if a larger one follows in its machine. */
export function disksOf({ machines, disk }: Hardware) {
  return Array.from({ length: machines }, (_, at) =>
    machineDisks[disk].map((kind, place, { length }) => {
      return { machine: at + 1, kind, isSmall: place < length - 1 };
    }),
  ).flat();
}

export function hardwareText({ machines, disk, linkMbit, copies, slowdown }: Hardware): string {
  return (
    `${machines} machines, ${disk}, ${linkMbit} Mbit/s, ${copies} copies; ` +
    `links, disks and END's timers and thresholds scaled by ${slowdown}`
  );
}

/** The share of TCP's payload in what a full Ethernet frame takes of the wire. */
const payloadShare = 1448 / 1538;
const readShares = { read: 1, randread: 1, randrw: 0.7, write: 0, randwrite: 0 };

/** The bytes of payload that a link carries in a second, at the model's full speed. */
export function linkBytesPerSecond({ linkMbit }: Hardware): number {
  return (1e6 * linkMbit * payloadShare) / 8;
}

export function readShareOf(job: Job): number {
  return readShares[job.pattern];
}

/**
 * The most commands a second, at the model's full speed, if no cache answers a read and each
 * acknowledged write is durable. `clients` has the machine of each volume's client. Only the first
 * disk of each machine counts.
 */
export function physicalLimit(hardware: Hardware, job: Job, clients: readonly number[]): number {
  const { machines, copies } = hardware;
  const disk = diskTimings[machineDisks[hardware.disk][0]];
  const reads = readShareOf(job);
  const writes = 1 - reads;
  const isOutside = clients.some((machine) => machine > machines);
  const linkUs = (1e6 * job.blockBytes) / linkBytesPerSecond(hardware);
  const readUs = disk.commandUs + disk.seekUs + (disk.readMibUs * job.blockBytes) / MiB;
  // Writes that wait together can share a command, a seek and a flush.
  const writeUs = (disk.writeMibUs * job.blockBytes) / MiB;
  const sentUs = isOutside || copies > 1 ? linkUs : 0;
  const latencyUs =
    reads * (readUs + disk.readWaitUs + (isOutside ? linkUs : 0)) +
    writes * (sentUs + disk.seekUs + disk.flushUs + disk.writeWaitUs);
  const perUs = [
    (clients.length * job.depth) / latencyUs,
    machines / (reads * readUs + writes * copies * writeUs),
    // A write leaves its client's machine at least once, and each further copy enters a machine.
    clients.length / (writes * sentUs),
    machines / (writes * (copies - 1) * linkUs),
    // A read comes from the client's own disk, or over its link.
    (clients.length * ((isOutside ? 0 : 1 / readUs) + 1 / linkUs)) / reads,
  ];
  return 1e6 * Math.min(...perUs);
}
