/**
 * Version 1 of the cluster state and of its commands is JSON, and its names were fixed before END
 * adopted the field's words. This file translates between the code's names and the stored ones, so
 * that no other file needs to know both. It can go with version 2 (docs/formats.md).
 */

/** Fields: pairs of the code's name and the stored name. */
const fieldNames = {
  backup: "archive",
  backups: "archives",
  backedUp: "archived",
  backupRuns: "archiveRuns",
  backupSchedules: "archiveSchedules",
  backupsGivenUp: "archivesGivenUp",
  digest: "score",
  pin: "home",
  recoveryPoints: "moments",
  spaceFreed: "roomMade",
  journalSpaceFreed: "journalRoomMade",
};

/** The same for values of the fields `type`, `kind` and `role`. */
const valueNames = {
  admin: "change",
  viewer: "look",
  backup: "archive",
  recoveryPoint: "moment",
  pinVolume: "setHome",
  beginBackup: "beginArchive",
  endBackup: "endArchive",
  noteBackupFault: "noteArchiveFault",
  setBackupSchedule: "setArchiveSchedule",
  backup_done: "archive_done",
  backup_given_up: "archive_given_up",
  backup_restored: "archive_restored",
  backup_resumed: "archive_resumed",
  backup_schedule_changed: "archive_schedule_changed",
  backup_stuck: "archive_stuck",
  backups_damaged: "archives_damaged",
  brick_has_space: "brick_has_room",
  pin_changed: "home_changed",
};

/** The keys of these objects are names that users chose, such as a volume called "home". */
const keyedByUsers: ReadonlySet<string> = new Set(["volumes", "repositories", "users"]);

interface Translation {
  readonly fields: ReadonlyMap<string, string>;
  readonly values: ReadonlyMap<string, string>;
  /** The start of a repository's address before and after. */
  readonly scheme: readonly [RegExp, string];
}

const reversed = (names: Record<string, string>) =>
  new Map(Object.entries(names).map(([ours, stored]) => [stored, ours]));

const writing: Translation = {
  fields: new Map(Object.entries(fieldNames)),
  values: new Map(Object.entries(valueNames)),
  scheme: [/^servers:/, "rooms:"],
};

const reading: Translation = {
  fields: reversed(fieldNames),
  values: reversed(valueNames),
  scheme: [/^rooms:/, "servers:"],
};

/** Returns JSON text with the stored names. */
export function toStoredJson(value: object): string {
  return JSON.stringify(value, translator(writing));
}

/** Returns the value with the code's names. Throws if the text is not JSON. */
export function fromStoredJson(text: string): unknown {
  return JSON.parse(text, translator(reading));
}

function translator({ fields, values, scheme }: Translation) {
  return (key: string, value: unknown): unknown => {
    if (typeof value === "string") {
      if (key === "address") return value.replace(...scheme);
      const isWord = key === "type" || key === "kind" || key === "role";
      return (isWord && values.get(value)) || value;
    }
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    const names = Object.keys(value);
    if (!names.some((name) => fields.has(name)) || isKeyedByUsers(key, value)) return value;
    const entries = Object.entries(value);
    return Object.fromEntries(entries.map(([name, inner]) => [fields.get(name) ?? name, inner]));
  };
}

/** A volume may itself be called "volumes". Unlike a table of records, a record has a name. */
function isKeyedByUsers(key: string, value: object): boolean {
  return keyedByUsers.has(key) && !("name" in value && typeof value.name === "string");
}
