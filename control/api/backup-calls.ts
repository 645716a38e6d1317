import { z } from "zod";
import {
  backupEveryMs,
  backupRate,
  repositoryAddress,
  repositoryName,
  storeEndpoint,
  storeRegion,
} from "../state/backup-schema.ts";
import { keepRule, snapshotVolumesMax } from "../state/snapshot-schema.ts";
import { recoveryKey, volumeName } from "../state/values.ts";
import { type MemberCall, memberCall } from "./member-call.ts";
import { wallTime } from "./read-time.ts";

/** Calls of the command line about repositories and backups. */

const repository = z.object({ name: repositoryName });
const volumes = z.array(volumeName).min(1, "name at least one volume").max(snapshotVolumesMax);
const brick = z.int().min(0).max(65_535);
/** The access tokens to a group of backup servers take some KiB. */
const credential = z.string().max(8192);

/** Enough digits that a person would not hit a backup by chance. */
const digestDigitsMin = 6;
export const digestStart = z
  .string()
  .regex(
    new RegExp(`^[0-9a-f]{${digestDigitsMin},64}$`),
    `is not the digest of a backup: write at least its first ${digestDigitsMin} digits, as in 60c5cc2c`,
  );

export const newRepository = z.object({
  name: repositoryName,
  address: repositoryAddress,
  endpoint: storeEndpoint,
  region: storeRegion,
  accessKeyId: credential,
  secretAccessKey: credential,
  encrypt: z.boolean(),
  identity: z.literal("").or(recoveryKey),
  rateBytes: backupRate,
  brick,
});

const backup = z.object({ repository: repositoryName, digest: digestStart });

export const backupCalls = {
  RepositoryCreate: memberCall(newRepository, ({ backups }, asked) =>
    backups.repositoryCreate(asked),
  ),
  RepositoryList: memberCall(z.object({}), ({ backups }) => backups.repositoryList()),
  RepositoryConfirm: memberCall(
    repository.extend({ identity: recoveryKey }),
    ({ backups }, { name, identity }) => backups.repositoryConfirm(name, identity),
  ),
  RepositoryTest: memberCall(repository, ({ backups }, { name }) => backups.repositoryTest(name)),
  RepositoryForget: memberCall(repository, ({ backups }, { name }) =>
    backups.repositoryForget(name),
  ),
  RepositoryPrune: memberCall(repository, ({ backups }, { name }) => backups.repositoryPrune(name)),
  RepositoryVerify: memberCall(
    repository.extend({ share: z.number().gt(0).max(1) }),
    ({ backups }, { name, share }) => backups.repositoryVerify(name, share),
  ),
  BackupCreate: memberCall(
    z.object({ volumes, repository: repositoryName }),
    ({ backups }, asked) => backups.backupCreate(asked.volumes, asked.repository),
  ),
  BackupList: memberCall(
    z.object({ repository: repositoryName, volume: z.literal("").or(volumeName) }),
    ({ backups }, asked) => backups.backupList(asked.repository, asked.volume),
  ),
  BackupDelete: memberCall(backup, ({ backups }, asked) =>
    backups.backupDelete(asked.repository, asked.digest),
  ),
  BackupLock: memberCall(backup.extend({ untilMs: wallTime }), ({ backups }, asked) =>
    backups.backupLock(asked.repository, asked.digest, asked.untilMs),
  ),
  BackupSchedule: memberCall(
    z.object({
      volumes,
      repository: repositoryName,
      rule: z.object({ everyMs: backupEveryMs, keep: keepRule }).nullable(),
    }),
    ({ backups }, asked) => backups.backupSchedule(asked.volumes, asked.repository, asked.rule),
  ),
  BackupRestore: memberCall(backup.extend({ volume: volumeName }), ({ backups }, asked) =>
    backups.backupRestore(asked.repository, asked.digest, asked.volume),
  ),
  BackupStatuses: memberCall(z.object({}), ({ backups }) => backups.backupStatuses()),
} as const satisfies Record<string, MemberCall>;
