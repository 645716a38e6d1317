/**
 * A mirror is a consistency group of volumes at two sites. Hosts use the primary site, and the
 * secondary site follows it. Each site keeps its own record (docs/internals/mirroring.md).
 */
export interface MirrorRecord {
  /** 32 hex digits, the same at both sites. */
  readonly id: string;
  readonly name: string;
  /** The id of the other site. */
  readonly site: string;
  readonly role: MirrorRole;
  /** Raised by each failover. It is odd while the site that created the mirror is the primary. */
  readonly term: number;
  readonly isCreator: boolean;
  readonly settings: MirrorSettings;
  readonly members: readonly MirrorMember[];
  /** At a primary: former members, which have left because they have lost a map shard here. */
  readonly lostMembers?: readonly Pick<MirrorMember, "id" | "uuid" | "isCopied">[];
  /** Changes whenever the volumes get new attachments. Older holders' commands are refused. */
  readonly epoch: number;
  /** Raised by every change that needs a new session. */
  readonly revision: number;
  /** At a primary: the secondary can give hosts everything that they were told. */
  readonly isProtected: boolean;
  /** Until a resync ends: the secondary has lost a volume or much data, or says so. */
  readonly isRefilling?: boolean;
  /**
   * This site may lack what the bookmarks rely on. Set by a forced quorum, and when an expelled
   * brick has run again. Cleared once a resync has compared all data.
   */
  readonly mayHaveReverted?: true;
  /** False at a secondary during a resync. */
  readonly isConsistent: boolean;
  /** The snapshot with the last consistent state of an inconsistent secondary, if it had one. */
  readonly recovery: string | null;
  /** The snapshot that the serving brick is working with. */
  readonly snapshot: string | null;
  /** A failover gives all writes before this time, in ms since 1970. 0 before the first copy. */
  readonly syncedMs: number;
  /** At a secondary: the newest session that the primary has begun. */
  readonly session: SessionId;
  /** What the serving brick has yet to carry out, for an operator or for the other site. */
  readonly task: MirrorTask | null;
  /** With the task `failover`: it goes on although hosts are logged in at the other site. */
  readonly mayDisconnect?: boolean;
  /** Both sites have been the primary at the same time, and no operator has demoted one yet. */
  readonly isSplitBrain: boolean;
  /** With the task `handOver`: what this site goes back to if the failover is abandoned. */
  readonly beforeHandover?: Pick<MirrorRecord, "role" | "isProtected">;
}

/** A `fenced` site is a primary that serves no hosts. */
export type MirrorRole = "primary" | "secondary" | "fenced";
export type MirrorTask = "failover" | "forcedFailover" | "handOver" | "demote" | "delete";

/** The primary's `MirrorRecord.epoch`, then a count. */
export type SessionId = readonly [epoch: number, count: number];

export interface MirrorMember {
  /** 32 hex digits, the same at both sites. A volume gets a new one each time that it joins. */
  readonly id: string;
  /** The uuid of the volume at this site. */
  readonly uuid: string;
  /** In a `network-sync` mirror: this volume's writes wait as in `remote-sync`. */
  readonly isRemoteSync: boolean;
  /** Whether the volume's first copy is complete. */
  readonly isCopied: boolean;
  /** All that the other site may lack has changed since. Null: this site has only followed. */
  readonly bookmark: Bookmark | null;
  /** The volume's name at the other site, as of the last session. */
  readonly nameThere?: string | undefined;
  /** At a secondary: the volume's project at the primary, if it has one. */
  readonly projectThere?: string | undefined;
  /** At a secondary: the primary's copies, code and compression, as of the last session. */
  readonly copiesThere?: number | undefined;
  readonly dataFragmentsThere?: number | undefined;
  readonly compressThere?: boolean | undefined;
  /** Until an adopted volume is copied: the id of the snapshot that keeps what it had before. */
  readonly adoption?: string;
}

/** Where a snapshot was. Like a bookmark of ZFS, it keeps no data, but changes can be listed. */
export interface Bookmark {
  readonly branch: number;
  readonly generation: number;
  readonly sizeBytes: number;
}

/** A bookmark of no branch, since which everything has changed. */
export const voidBookmark: Bookmark = { branch: 0, generation: 0, sizeBytes: 0 };

export function hasVoidBookmark({ bookmark }: MirrorMember): boolean {
  return bookmark?.branch === voidBookmark.branch;
}

/**
 * What the answer to a write waits for, and whether the stream travels by UDP with forward error
 * correction (Weatherspoon et al., "Smoke and Mirrors", FAST 2009).
 */
export const mirrorModes = {
  async: { waitsUntil: null, hasFec: false },
  "local-sync": { waitsUntil: "queued", hasFec: false },
  "local-sync+fec": { waitsUntil: "queued", hasFec: true },
  "network-sync": { waitsUntil: "sent", hasFec: true },
  "remote-sync": { waitsUntil: "stored", hasFec: false },
  "remote-sync+fec": { waitsUntil: "stored", hasFec: true },
} as const;
export type MirrorMode = keyof typeof mirrorModes;

/** Whether a protected mirror in this mode promises not to lose answered writes. */
export function isSynchronous(mode: MirrorMode): boolean {
  const { waitsUntil } = mirrorModes[mode];
  return waitsUntil === "sent" || waitsUntil === "stored";
}

/** The primary sets these, and the secondary keeps a copy for the time after a failover. */
export interface MirrorSettings {
  readonly mode: MirrorMode;
  /** In `async` mode: the time from the start of one resync to the start of the next. */
  readonly everyMs: number;
  /** How long an answer waits for the secondary before the mirror becomes unprotected. */
  readonly timeoutMs: number;
  /** There is no timeout: hosts get BUSY instead. */
  readonly isStrict: boolean;
  /** The recovery point objective: a longer lag is a problem. 0 chooses one by the mode. */
  readonly rpoMs: number;
  /** Bytes per second on the line, with repair packets. 0, no limit, is possible without FEC. */
  readonly rateBytes: number;
  /** Every `dataPackets` get `repairPackets`: the paper's r and c. */
  readonly dataPackets: number;
  readonly repairPackets: number;
}

export const mirrorSettingsDefault: MirrorSettings = {
  mode: "async",
  everyMs: 300_000,
  timeoutMs: 10_000,
  isStrict: false,
  rpoMs: 0,
  rateBytes: 0,
  dataPackets: 8,
  repairPackets: 3,
};

/** The part of the cluster state that holds the mirrors, by id. */
interface WithMirrors {
  readonly mirrors: { readonly [id: string]: MirrorRecord };
}

/** Caches a uuid index for each table of mirrors. The tables are immutable, so it stays valid. */
const indexes = new WeakMap<WithMirrors["mirrors"], ReadonlyMap<string, MirrorRecord>>();

/** The mirror that the volume with this uuid belongs to. */
export function mirrorOf({ mirrors }: WithMirrors, uuid: string): MirrorRecord | undefined {
  let index = indexes.get(mirrors);
  if (index === undefined) {
    const all = Object.values(mirrors);
    index = new Map(all.flatMap((mirror) => uuidsOf(mirror).map((uuid) => [uuid, mirror])));
    indexes.set(mirrors, index);
  }
  return index.get(uuid);
}

/** Whether hosts must keep off the volume, because this site is not the primary of its mirror. */
export function isClosedToHosts(state: WithMirrors, uuid: string): boolean {
  return (mirrorOf(state, uuid)?.role ?? "primary") !== "primary";
}

export function uuidsOf({ members }: MirrorRecord): string[] {
  return members.map(({ uuid }) => uuid);
}

export function memberOf(mirror: MirrorRecord | undefined, id: string): MirrorMember | undefined {
  return mirror?.members.find((member) => member.id === id);
}
