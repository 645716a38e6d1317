/**
 * Version 1 of the cluster state and of its commands is JSON, and its names were fixed before END
 * adopted the field's words. This file translates between the code's names and the stored ones, so
 * that no other file needs to know both. It can go with version 2 (docs/formats.md).
 */

/** Maps each field name in the code to its name in the stored JSON. */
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

/** Maps values of the fields `type`, `kind` and `role` from the code's name to the stored one. */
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
const keyedByUsers: ReadonlySet<string> = new Set(["volumes", "repositories", "users", "projects"]);

interface Translation {
  readonly fields: ReadonlyMap<string, string>;
  readonly values: ReadonlyMap<string, string>;
  /** The pattern and replacement that translate the scheme prefix of a repository's address. */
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

/** Translating makes parsing several times slower, and most commands have nothing to translate. */
const storedNames = [...reading.fields.keys(), ...reading.values.keys()];
const mayHaveStoredName = new RegExp(`\\\\|"(rooms:|(${storedNames.join("|")})")`);

/** Serializes the value as JSON, translating the code's names to those of the stored format. */
export function toStoredJson(value: object): string {
  return JSON.stringify(value, translator(writing));
}

/** Parses stored JSON, translating its names to those of the code. Throws on invalid JSON. */
export function fromStoredJson(text: string): unknown {
  return JSON.parse(text, mayHaveStoredName.test(text) ? translator(reading) : undefined);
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

/** Whether the object's keys are user-chosen names. A volume called "volumes" has a `name`. */
function isKeyedByUsers(key: string, value: object): boolean {
  return keyedByUsers.has(key) && !("name" in value && typeof value.name === "string");
}
