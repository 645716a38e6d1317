/**
 * A cluster is upgraded brick by brick, so two builds work side by side for a while. The cluster's
 * **feature level** says what bricks may send to each other and write into the cluster state: it is
 * a level that every brick knows. It rises only by `endisk upgrade --finish`, and it never falls.
 *
 * Level 1 is that of 1.0.0-rc.1. Every later message, command, and state member that decisions
 * depend on gets a higher level. It is not used before `state.level` has reached that level.
 * docs/formats.md lists what each level adds.
 */
export interface FeatureLevels extends LevelRange {
  /**
   * Overrides the levels in the rows of messages, by type, so that tests can play a later build.
   */
  readonly messages: ReadonlyMap<number, number>;
  /** The levels of commands introduced after level 1, by type. */
  readonly commands: ReadonlyMap<string, number>;
}

/** The inclusive range of cluster feature levels that a brick's software supports. */
export interface LevelRange {
  readonly oldest: number;
  readonly newest: number;
}

/** The level from which a cluster has each feature. Below it, bricks act as the older builds do. */
const levelOf = {
  earlyRebuild: 2,
  networkChecks: 2,
  fallback: 2,
  skippedShards: 2,
  siteFencing: 2,
  fullBackupAfterLoss: 2,
  spareForWrites: 2,
  rebalancingForRepair: 2,
  extraUndoSnapshots: 2,
  keysApart: 2,
  blockChecks: 2,
  holders: 2,
  keptHistory: 2,
  batches: 2,
  boundTokens: 2,
  datedProjects: 2,
  watchedStores: 2,
  keptCopies: 2,
  mapsOnFlash: 2,
  recipes: 2,
  passedOnCopies: 2,
  writeRounds: 2,
  deviceClasses: 2,
  bulkConnections: 2,
  spaceCounts: 2,
  calendars: 2,
  scheduleGroups: 2,
} as const;

export function hasFeature(state: { readonly level: number }, feature: keyof typeof levelOf) {
  return state.level >= levelOf[feature];
}

/** The feature levels that this build supports. */
export const ownLevels: FeatureLevels = {
  oldest: 1,
  newest: 2,
  messages: new Map(),
  commands: new Map([
    ["batch", levelOf.batches],
    ["endClassMoves", levelOf.deviceClasses],
    ["noteKeyShown", levelOf.keysApart],
    ["bindApiToken", levelOf.boundTokens],
    ["noteAlteration", levelOf.watchedStores],
    ["countBackups", levelOf.watchedStores],
    ["noteSessions", levelOf.holders],
    ["beginShrink", levelOf.holders],
    ["forgetHost", levelOf.holders],
    ["skipShards", levelOf.skippedShards],
    ["fenceSiteBricks", levelOf.siteFencing],
    ["noteFallback", levelOf.fallback],
    ["beginRebuild", levelOf.earlyRebuild],
    ["noteDiskFailure", levelOf.earlyRebuild],
  ]),
};

/** Why a brick with this range cannot join a cluster at `level`, with advice; null if it can. */
export function levelRefusal(level: number, { oldest, newest }: LevelRange): string | null {
  if (newest < level) {
    const reason = `it knows feature levels up to ${newest}, and the cluster is at level ${level}`;
    return `${reason}, which does not fall: run a newer build on it`;
  }
  if (oldest > level) {
    const reason = `it knows feature levels from ${oldest} on, and the cluster is at level ${level}`;
    const build = `a build on it that knows level ${level}, as on the others`;
    return `${reason}: run ${build}, and upgrade step by step`;
  }
  return null;
}
