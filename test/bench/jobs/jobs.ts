import { GiB, KiB, MiB } from "../../../brick/sizes.ts";

/** One job of fio. */
export interface Job {
  name: string;
  /** fio's name of the pattern. */
  pattern: "randread" | "randwrite" | "read" | "write" | "randrw";
  blockBytes: number;
  depth: number;
  /** fio's list of block sizes and their shares. */
  blockMix?: string;
  /** Each write is followed by a SYNCHRONIZE CACHE, and the next write waits for it. */
  flush?: boolean;
  /** How much of the volume the job uses. Defaults to --span. */
  spanBytes?: number;
  /** Random offsets are multiples of this. */
  alignBytes?: number;
  /** Offsets follow a Zipf distribution with this exponent. */
  zipf?: number;
  /** The most reads, and the most writes, of each second. */
  ratesMax?: readonly [reads: number, writes: number];
  /** The job first runs unmeasured for this long. */
  rampSeconds?: number;
  /** Gap after each block. */
  skipBytes?: number;
  /** Every block is new random data, and each run uses different offsets. */
  isUnique?: boolean;
  /** Also measure the same writes directly on the disk, as a baseline. */
  rawDisk?: boolean;
  /** Also measure the same writes on bare processes, as the least CPU time that they can take. */
  hasFloor?: boolean;
  /** The warm-up writes the range this many times, so that fast and slow targets get equal data. */
  warmUpPasses?: number;
  /**
   * If set, the job only fills the volume and is not measured. It writes its range this many times.
   */
  prepares?: number;
  /** A job that `prepares` is measured all the same, without a warm-up. */
  isTimed?: boolean;
}

/** Fills the volume, so that reads find data. */
export const fillJob: Job = {
  name: "fill",
  pattern: "write",
  blockBytes: 1 * MiB,
  depth: 8,
  prepares: 1,
};

function atDepths(job: Omit<Job, "depth">, ...depths: readonly number[]): Job[] {
  return depths.map((depth) => ({ ...job, depth }));
}

const randomRead = { name: "4 KiB random read", pattern: "randread", blockBytes: 4 * KiB } as const;
const randomWrite = {
  name: "4 KiB random write",
  pattern: "randwrite",
  blockBytes: 4 * KiB,
} as const;
const longRead = { name: "128 KiB seq. read", pattern: "read", blockBytes: 128 * KiB } as const;

const wholeRead = { name: "1 MiB seq. read", pattern: "read", blockBytes: 1 * MiB } as const;
const longWrite = { name: "1 MiB seq. write", pattern: "write", blockBytes: 1 * MiB } as const;
const mix = { name: "16 KiB mix 70/30", pattern: "randrw", blockBytes: 16 * KiB } as const;

/**
 * A volume in use, with data that nothing can deduplicate and that outgrow the caches. The order
 * matters: the last job reads what the small writes have left, as a nightly backup does.
 *
 * The fill meets new processes, which compile their code during the first 2 GiB. With the default
 * span, the warm write is measured after 3 GiB.
 */
const standardJobs: readonly Job[] = [
  { ...fillJob, name: "fill, cold", depth: 16, isTimed: true },
  ...atDepths(wholeRead, 16),
  ...atDepths(randomRead, 1, 32),
  { ...longWrite, name: `${longWrite.name}, warm`, depth: 16, warmUpPasses: 0.5, hasFloor: true },
  ...atDepths({ ...longWrite, rawDisk: true }, 1),
  ...atDepths({ ...randomWrite, rawDisk: true }, 1),
  ...atDepths(randomWrite, 32),
  ...atDepths(mix, 16),
  ...atDepths({ ...wholeRead, name: `${wholeRead.name}, after small writes` }, 16),
].map((job) => ({ ...job, isUnique: true }));

/** With a small --span, these show the cost of a command when caches hold the data. */
const cachedJobs: readonly Job[] = [
  fillJob,
  ...atDepths({ ...randomRead, name: "4 KiB random read, fresh" }, 32),
  ...atDepths({ ...randomWrite, rawDisk: true }, 1),
  ...atDepths(randomWrite, 32, 128),
  ...atDepths(randomRead, 1, 32, 128),
  ...atDepths(mix, 16),
  ...atDepths({ name: "128 KiB seq. write", pattern: "write", blockBytes: 128 * KiB }, 8),
  ...atDepths(longRead, 8),
  ...atDepths({ ...longWrite, rawDisk: true }, 1, 8),
  ...atDepths(wholeRead, 1, 8),
];

/** Like a database's log and page writes: each is durable before the next starts. */
const databaseJobs: readonly Job[] = [
  fillJob,
  ...atDepths(
    { name: "8 KiB seq. write + flush", pattern: "write", blockBytes: 8 * KiB, flush: true },
    1,
  ),
  ...atDepths(
    { name: "8 KiB random write + flush", pattern: "randwrite", blockBytes: 8 * KiB, flush: true },
    1,
  ),
  ...atDepths({ name: "8 KiB mix 70/30", pattern: "randrw", blockBytes: 8 * KiB }, 8),
];

function ofAge(age: string): Job[] {
  return [
    ...atDepths({ ...longRead, name: `${longRead.name}, ${age}` }, 8),
    ...atDepths({ ...randomRead, name: `${randomRead.name}, ${age}` }, 32),
    ...atDepths({ ...randomWrite, name: `${randomWrite.name}, ${age}` }, 32),
  ];
}

/** Ages a volume: whole grains first, then 4 KiB overwrites, then overwrites of mixed sizes. */
const agingJobs: readonly Job[] = [
  fillJob,
  ...ofAge("fresh"),
  { ...randomWrite, name: "overwrite", depth: 128, prepares: 1 },
  ...ofAge("overwritten"),
  {
    name: "age",
    pattern: "randwrite",
    blockBytes: 512,
    blockMix: "512/10:4k/30:16k/30:64k/30",
    depth: 64,
    prepares: 2,
  },
  ...ofAge("aged"),
];

/** Reads of two ranges: one fits into half a brick's chunk cache, the other should not fit. */
const workingSetJobs: readonly Job[] = [
  fillJob,
  ...atDepths({ ...randomRead, name: "4 KiB random read, 32 MiB", spanBytes: 32 * MiB }, 1, 32),
  ...atDepths({ ...randomRead, name: "4 KiB random read, all" }, 1, 32),
];

/** Jobs that stress the address map by writing one small block into each grain. */
function mapJobs(gib: number): Job[] {
  const grainBytes = 64 * KiB;
  const blockBytes = 512;
  const spanBytes = gib * GiB;
  const scattered = { blockBytes, spanBytes, alignBytes: grainBytes };
  return [
    {
      name: `map of ${gib} GiB`,
      pattern: "write",
      blockBytes,
      depth: 128,
      spanBytes,
      skipBytes: grainBytes - blockBytes,
      prepares: blockBytes / grainBytes,
    },
    ...atDepths(
      { ...scattered, name: `512 B random read, map of ${gib} GiB`, pattern: "randread" },
      1,
      32,
    ),
    ...atDepths(
      { ...scattered, name: `512 B random write, map of ${gib} GiB`, pattern: "randwrite" },
      1,
      32,
    ),
  ];
}

export const jobSets = {
  standard: standardJobs,
  database: databaseJobs,
  aging: agingJobs,
  cached: cachedJobs,
  "working-set": workingSetJobs,
  map: [...mapJobs(1), ...mapJobs(10), ...mapJobs(100)],
} as const satisfies Record<string, readonly Job[]>;
export type JobSet = keyof typeof jobSets;

/** The set's jobs whose name and depth match `only`, plus all jobs that fill the volume. */
export function jobsOf(set: JobSet, only: RegExp): Job[] {
  return jobSets[set].filter(
    ({ name, depth, prepares }) => prepares !== undefined || only.test(`${name}, ${depth}`),
  );
}
