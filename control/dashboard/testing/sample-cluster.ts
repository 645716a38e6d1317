import type {
  ApiToken,
  Brick,
  DeletedVolume,
  Event,
  Host,
  Live,
  Problem,
  Session,
  Traffic,
  User,
  Volume,
} from "../../api/resources/cluster-resources.ts";

import type { Journal, Schedule, Snapshot } from "../../api/resources/snapshot-resources.ts";

/** Sample API replies, for screenshots and for tests of the page. */

export interface SampleCluster {
  readonly live: Live;
  readonly hosts: readonly Host[];
  readonly deleted: readonly DeletedVolume[];
  readonly events: readonly Event[];
  /** Null if nobody is signed in. */
  readonly session: Session | null;
}

const gib = 1024 ** 3;
const tib = 1024 * gib;
export const sampleNowMs = Date.UTC(2026, 11, 24, 10, 47);

const inTib = (count: number) => Math.round(count * tib);
export const timeBefore = (minutes: number) =>
  new Date(sampleNowMs - minutes * 60_000).toISOString();

function trafficOf(reading: number, writing: number, responseMs: number): Traffic {
  return {
    readBytesPerSecond: reading * 1e6,
    writeBytesPerSecond: writing * 1e6,
    readsPerSecond: reading * 15,
    writesPerSecond: writing * 15,
    ...(reading + writing > 0 && { responseMs }),
  };
}

const uuidOf = (number: number) =>
  `5f0c9a52-7a3e-4c1e-9b1d-${number.toString(16).padStart(12, "0")}`;

interface VolumeFacts {
  readonly name: string;
  readonly written: number;
  readonly size: number;
  readonly brick: number;
  readonly hosts: readonly string[];
  readonly traffic: Traffic;
  readonly copies?: number;
  readonly encrypted?: boolean;
}

function sampleVolume(facts: VolumeFacts, number: number): Volume {
  const { name, written, size, brick, hosts, traffic, copies = 2, encrypted = false } = facts;
  return {
    name,
    uuid: uuidOf(number),
    condition: "ok",
    target: `iqn.2026-11.endisk:${name}`,
    wwn: `0x602454e${uuidOf(number).slice(0, 25)}`,
    sizeBytes: inTib(size),
    usedBytes: written * gib,
    usedKnown: true,
    freeBytes: inTib(size) - written * gib,
    copies,
    copiesMade: copies,
    encrypted,
    readOnly: false,
    ...(hosts.length > 0 && { servedBy: brick }),
    access: "named",
    accessVersion: 0,
    allowed: hosts.map((host) => ({ host: iscsiNameOf(host) })),
    connected: hosts.map((host) => ({ host: iscsiNameOf(host), alias: host, brick })),
    traffic,
  };
}

const iscsiNameOf = (host: string) => `iqn.1993-08.org.debian:01:${host}`;

const volumes: readonly VolumeFacts[] = [
  {
    name: "build-cache",
    written: 420,
    size: 1,
    brick: 1,
    hosts: ["ci1", "ci2"],
    traffic: trafficOf(0, 0, 0),
  },
  {
    name: "media",
    written: 1240,
    size: 6,
    brick: 4,
    hosts: ["files01"],
    traffic: trafficOf(16, 0, 0.7),
  },
  {
    name: "postgres-main",
    written: 901,
    size: 2,
    brick: 2,
    hosts: ["db1"],
    traffic: trafficOf(44, 28, 0.5),
    copies: 3,
    encrypted: true,
  },
  {
    name: "vm-store",
    written: 2560,
    size: 8,
    brick: 1,
    hosts: ["kvm1", "kvm2", "kvm3", "kvm4"],
    traffic: trafficOf(49, 51, 0.7),
  },
  {
    name: "web-projects",
    written: 1330,
    size: 4,
    brick: 3,
    hosts: ["web1", "web2"],
    traffic: trafficOf(10, 26, 0.6),
  },
  {
    name: "win-profiles",
    written: 297,
    size: 1,
    brick: 2,
    hosts: ["ad1"],
    traffic: trafficOf(2.8, 2.4, 0.6),
    encrypted: true,
  },
];

function sampleBrick(number: number, used: number): Brick {
  return {
    number,
    uuid: uuidOf(200 + number),
    status: "up",
    reachable: true,
    voter: number <= 3,
    leader: number === 1,
    boot: 1,
    full: false,
    spare: false,
    witness: false,
    rebalancing: false,
    deviceClass: "ssd",
    servedVolumes: 0,
    capacityBytes: inTib(8),
    usedBytes: inTib(used),
    memoryBytes: (1200 + number * 60) * 1024 ** 2,
    memoryBytesMax: 2 * gib,
    build: "1.0.0-rc.1",
    machine: `node${number}`,
    portalAddress: `10.0.0.${number}:3260`,
    apiAddress: `10.0.0.${number}:3280`,
    peerAddress: `10.0.0.${number}:3320`,
  };
}

type EventFacts = readonly [minutes: number, subject: string, text: string, by?: string];

const happened: readonly EventFacts[] = [
  [7, "volume web-projects", "volume web-projects grew from 3.0 TiB to 4.0 TiB", "admin"],
  [65, "host db1", "host db1 may use volume postgres-main", "admin"],
  [1047, "brick 2", "brick 2 is back, 4 min after it went down"],
  [1051, "brick 2", "brick 2 does not answer"],
  [1125, "host files01", "host files01 may use volume media", "admin"],
  [2819, "volume win-profiles", "volume win-profiles created, 1.0 TiB", "admin"],
  [4100, "brick 4", "brick 4 joined, 8.0 TiB"],
  [4400, "volume media", "volume media grew from 4.0 TiB to 6.0 TiB", "admin"],
];

function sampleEvent([minutes, subject, text, by]: EventFacts, at: number): Event {
  return {
    sequence: 900 - at,
    at: timeBefore(minutes),
    severity: text.includes("does not answer") ? "warning" : "info",
    kind: "sample",
    subject,
    text,
    count: 1,
    ...(by !== undefined && { by }),
    internal: false,
  };
}

const byKey = <Item>(items: readonly Item[], keyOf: (item: Item) => string | number) =>
  Object.fromEntries(items.map((item) => [String(keyOf(item)), item]));

/** A healthy cluster with four bricks and six volumes. */
export function sampleCluster(): SampleCluster {
  const list = volumes.map(sampleVolume);
  const bricks = [5, 3.6, 3.9, 3.6].map((used, at) => sampleBrick(at + 1, used));
  const events = happened.map(sampleEvent);
  const live: Live = {
    at: new Date(sampleNowMs).toISOString(),
    overview: {
      clusterId: uuidOf(0),
      brick: 1,
      build: "1.0.0-rc.1",
      health: {
        state: "ok",
        headline: "Everything is in order",
        detail: "All 6 volumes are online. Any one brick can fail without stopping them.",
        dataIsSafe: true,
        problems: [],
      },
      failuresMax: 1,
      space: {
        capacityBytes: inTib(32),
        usedBytes: inTib(16.7),
        freeBytes: inTib(15.3),
        writableBytes: inTib(7.65),
        copies: 2,
        reclaimableBytes: 120 * gib,
        hiddenBytes: 8 * gib,
        reserveBytes: 64 * gib,
        writtenBytes: 6748 * gib,
      },
      traffic: trafficOf(122, 107, 0.6),
      counts: { volumes: list.length, bricks: bricks.length, hosts: 11 },
      rebalance: "idle",
      balanceVolumes: true,
      // Jobs of this kind report no byte counts.
      jobs: [{ kind: "verify", state: "running", what: "verifying repository offsite" }],
      events,
    },
    bricks: byKey(bricks, ({ number }) => number),
    volumes: byKey(list, ({ name }) => name),
  };
  return {
    live,
    hosts: hostsOf(list),
    deleted: [sampleDeleted],
    events: events.toReversed(),
    session: { user: "admin", role: "admin" },
  };
}

const sampleDeleted: DeletedVolume = {
  name: "old-wiki",
  uuid: uuidOf(99),
  sizeBytes: tib,
  usedBytes: 84 * gib,
  copies: 2,
  deletedAt: timeBefore(200),
  restorableUntil: timeBefore(200 - 1440),
};

/** Hourly and daily scheduled snapshots, and one manual snapshot. */
export const sampleSnapshots: readonly Snapshot[] = [
  ...[47, 107, 167].map((minutes) => [minutes, "hourly"] as const),
  [1062, "before-upgrade"] as const,
  ...[647, 2087, 3527, 4967, 6407, 7847].map((minutes) => [minutes, "daily"] as const),
]
  .sort(([a], [b]) => a - b)
  .map(([minutes, name], at) => ({
    id: uuidOf(500 + at),
    name:
      name === "before-upgrade"
        ? name
        : `auto-${timeBefore(minutes).slice(0, 16).replace("T", "-")}`,
    takenAt: timeBefore(minutes),
    volumes: ["postgres-main"],
    members: [{ uuid: uuidOf(3), name: "postgres-main", sizeBytes: tib, encrypted: true }],
    scheduled: name !== "before-upgrade",
    ...(name === "before-upgrade" && { lockedUntil: timeBefore(-56_000) }),
    onlyBytes: Math.round((2 + at * 1.3) * gib),
  }));

export const sampleSchedules: readonly Schedule[] = [
  {
    volumes: ["postgres-main"],
    keep: { hourly: 48, daily: 14 },
    newestAt: timeBefore(47),
    nextRunAt: timeBefore(-13),
  },
];

export const sampleJournals: readonly Journal[] = [
  {
    volume: "postgres-main",
    windowSeconds: 48 * 3600,
    everySeconds: 10,
    recoveryPoints: 4100,
    oldestAt: timeBefore(48 * 60),
    newestAt: timeBefore(0),
    onlyBytes: 31 * gib,
  },
];

export const sampleUsers: readonly User[] = [
  { name: "admin", role: "admin", createdAt: timeBefore(9000) },
  { name: "anna", role: "viewer", createdAt: timeBefore(3000) },
];

export const sampleTokens: readonly ApiToken[] = [
  {
    name: "terraform",
    role: "admin",
    createdAt: timeBefore(800),
    validUntil: timeBefore(-90_000),
  },
];

function hostsOf(list: readonly Volume[]): Host[] {
  return list.flatMap(({ name: volume, allowed, connected }) =>
    allowed.map(({ host }) => {
      const alias = connected.find((session) => session.host === host)!.alias!;
      return {
        name: host,
        alias,
        chapUser: alias,
        weakest: alias === "ad1" ? ("md5" as const) : ("sha256" as const),
        volumes: [{ name: volume }],
        connected: [{ volume, brick: 1 }],
      };
    }),
  );
}

export function sampleSignedOut(): SampleCluster {
  return { ...sampleCluster(), session: null };
}

/** The same cluster after brick 3 was lost, while its copies are being rebuilt. */
export function sampleRepair(): SampleCluster {
  const cluster = sampleCluster();
  const { overview, bricks } = cluster.live;
  const problem: Problem = {
    code: "brick_failed",
    severity: "warning",
    subject: "brick 3",
    what: "brick 3 is lost",
    since: timeBefore(155),
    doing: "rebuilds the copies of brick 3 on the other bricks, slowly while hosts are busy",
    advice: "keep bricks 1, 2 and 4 running until then; add a brick when you can",
    effects: [],
  };
  const story: readonly EventFacts[] = [
    [154, "brick 3", "brick 3 was removed as lost", "admin"],
    [155, "brick 3", "brick 3 does not answer"],
  ];
  const live: Live = {
    ...cluster.live,
    overview: {
      ...overview,
      health: {
        state: "warning",
        headline: "Brick 3 is lost. Your data is safe.",
        detail: "All 6 volumes are online. Missing copies are being rebuilt.",
        dataIsSafe: true,
        problems: [problem],
      },
      space: {
        ...overview.space,
        capacityBytes: inTib(24),
        usedBytes: inTib(12.2),
        freeBytes: inTib(11.8),
        writableBytes: inTib(5.9),
      },
      events: [...story.map(sampleEvent), ...overview.events],
      jobs: [
        ...overview.jobs,
        {
          kind: "repair",
          state: "running",
          what: "rebuilding missing copies",
          doneBytes: inTib(1.5),
          totalBytes: inTib(3.6),
          bytesPerSecond: 180e6,
          leftSeconds: 12_600,
        },
      ],
    },
    bricks: {
      ...bricks,
      3: { ...bricks["3"]!, status: "failed", reachable: false },
    },
    volumes: byKey(
      volumes.map((it, at) => sampleVolume(it.brick === 3 ? { ...it, brick: 4 } : it, at)),
      ({ name }) => name,
    ),
  };
  return { ...cluster, live };
}

/** A cluster with `count` volumes, some with very long names. */
export function sampleOfManyVolumes(count: number): SampleCluster {
  const cluster = sampleCluster();
  const list = Array.from({ length: count }, (_, at) => {
    const facts = volumes[at % volumes.length]!;
    const name = at % 40 === 7 ? `${"long-name-".repeat(5)}${at}` : `disk${at}`;
    return sampleVolume({ ...facts, name }, at);
  });
  const { overview } = cluster.live;
  const counts = { ...overview.counts, volumes: count };
  const live = {
    ...cluster.live,
    overview: { ...overview, counts },
    volumes: byKey(list, ({ name }) => name),
  };
  return { ...cluster, live, hosts: hostsOf(list.slice(0, 300)) };
}

/** A new cluster without volumes, hosts or events. */
export function sampleOfNothing(): SampleCluster {
  const { live } = sampleCluster();
  const { overview } = live;
  const health = { ...overview.health, detail: "There is no volume yet." };
  const counts = { ...overview.counts, volumes: 0, hosts: 0 };
  return {
    live: { ...live, overview: { ...overview, health, counts, events: [] }, volumes: {} },
    hosts: [],
    deleted: [],
    events: [],
    session: { user: "owner", role: "admin" },
  };
}
