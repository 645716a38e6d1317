/**
 * What may happen to each file of a brick, and how END reacts. damage.test.ts compares this table
 * with docs/internals/damage.md and runs every row.
 */

/** Damage to stored bytes. */
export const restDamages = [
  "bit flip",
  "zeros",
  "junk",
  "truncated",
  "swapped",
  "misdirected write",
  "EIO on read",
] as const;
export type RestDamage = (typeof restDamages)[number];

/** Failures of disk calls. */
export const callDamages = ["EIO on write", "EIO on fsync", "ENOSPC"] as const;
export type CallDamage = (typeof callDamages)[number];

export const outcomes = {
  healed: "the damaged bytes are never served; the chunk is replaced by a copy from another brick",
  rebuilt:
    "intact records on both sides are kept; affected map replicas and chunks are restored from other bricks",
  "other copy": "the other copy counts, and both are written again",
  "asks peers":
    "missing entries come from the other voters; until then this one does not vote where it must not",
  "goes on":
    "no data is lost: the file only speeds up a start or reads, or space is found elsewhere or later",
  waits:
    "the brick reports what is full and how much it needs, checks every 2 s, and starts once there is space",
  stops:
    "the brick stops itself, never repeats the call, and is rebuilt until it returns; a restart is whole",
  refuses:
    "the brick does not start and says why; its shards and chunks are as those of a lost brick",
} as const;
export type Outcome = keyof typeof outcomes;

export interface DamageRow {
  readonly file: string;
  readonly damages: readonly (RestDamage | CallDamage | "missing")[];
  /** Whether the damage is injected while the brick runs or before it starts. */
  readonly when: "running" | "before a start";
  readonly outcome: Outcome;
}

export const damageRows: readonly DamageRow[] = [
  { file: "segment: a chunk", damages: restDamages, when: "running", outcome: "healed" },
  {
    file: "segment: a new chunk",
    damages: restDamages,
    when: "before a start",
    outcome: "rebuilt",
  },
  {
    file: "segment: a map record",
    damages: restDamages,
    when: "before a start",
    outcome: "rebuilt",
  },
  {
    file: "segment: a batch header",
    damages: restDamages,
    when: "before a start",
    outcome: "rebuilt",
  },
  { file: "segment", damages: ["EIO on write", "EIO on fsync"], when: "running", outcome: "stops" },
  { file: "segment", damages: ["ENOSPC"], when: "running", outcome: "goes on" },
  {
    file: "superblock: one copy",
    damages: restDamages,
    when: "before a start",
    outcome: "other copy",
  },
  {
    file: "superblock: both copies",
    damages: ["zeros", "junk"],
    when: "before a start",
    outcome: "refuses",
  },
  {
    file: "superblock",
    damages: ["EIO on write", "EIO on fsync"],
    when: "before a start",
    outcome: "refuses",
  },
  { file: "index", damages: ["missing"], when: "before a start", outcome: "goes on" },
  {
    file: "index of a recycled log",
    damages: ["missing"],
    when: "before a start",
    outcome: "refuses",
  },
  {
    file: "index",
    damages: ["EIO on read", "EIO on write"],
    when: "running",
    outcome: "stops",
  },
  { file: "index", damages: ["ENOSPC"], when: "running", outcome: "goes on" },
  { file: "index", damages: ["ENOSPC"], when: "before a start", outcome: "waits" },
  { file: "Raft log", damages: restDamages, when: "before a start", outcome: "asks peers" },
  {
    file: "Raft log",
    damages: ["EIO on write", "EIO on fsync"],
    when: "running",
    outcome: "stops",
  },
  { file: "Raft log", damages: ["ENOSPC"], when: "running", outcome: "goes on" },
  {
    file: "Raft term and vote: one copy",
    damages: restDamages,
    when: "before a start",
    outcome: "other copy",
  },
  {
    file: "Raft term and vote: both copies",
    damages: ["zeros", "junk"],
    when: "before a start",
    outcome: "refuses",
  },
  { file: "Raft tail", damages: restDamages, when: "before a start", outcome: "goes on" },
  { file: "Raft snapshot", damages: restDamages, when: "before a start", outcome: "asks peers" },
  { file: "list of peers", damages: restDamages, when: "before a start", outcome: "goes on" },
  { file: "sightings of peers", damages: restDamages, when: "before a start", outcome: "goes on" },
  { file: "outboards", damages: restDamages, when: "before a start", outcome: "goes on" },
  { file: "outboards", damages: callDamages, when: "running", outcome: "goes on" },
];

export function tableLines(): string[] {
  const rows = damageRows.map(({ file, damages, when, outcome }) => {
    const kinds = damages.join(", ").replace(restDamages.join(", "), "any");
    return `| ${file} | ${kinds} | ${when} | ${outcome} |`;
  });
  const meanings = Object.entries(outcomes).map(([name, meaning]) => `| ${name} | ${meaning} |`);
  return [...rows, ...meanings];
}
