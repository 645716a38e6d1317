import { z } from "zod";
import {
  archiveEveryMs,
  archiveRate,
  repositoryAddress,
  repositoryName,
  storeEndpoint,
  storeRegion,
} from "../state/backup-schema.ts";
import { keepRule, snapshotVolumesMax } from "../state/snapshot-schema.ts";
import { recoveryKey, volumeName } from "../state/values.ts";
import { type MemberCall, memberCall } from "./member-call.ts";
import { wallTime } from "./read-time.ts";

/** Calls of the command line about repositories and archives. */

const repository = z.object({ name: repositoryName });
const volumes = z.array(volumeName).min(1, "name at least one volume").max(snapshotVolumesMax);
const brick = z.int().min(0).max(65_535);
/** The invitations to a group of rooms take some KiB. */
const credential = z.string().max(8192);

/** Enough digits that a person would not hit an archive by chance. */
const scoreDigitsMin = 6;
export const scoreStart = z
  .string()
  .regex(
    new RegExp(`^[0-9a-f]{${scoreDigitsMin},64}$`),
    `is not the score of an archive: write at least its first ${scoreDigitsMin} digits, as in 60c5cc2c`,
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
  rateBytes: archiveRate,
  brick,
});

const archive = z.object({ repository: repositoryName, score: scoreStart });

export const archiveCalls = {
  RepositoryCreate: memberCall(newRepository, ({ archives }, asked) =>
    archives.repositoryCreate(asked),
  ),
  RepositoryList: memberCall(z.object({}), ({ archives }) => archives.repositoryList()),
  RepositoryConfirm: memberCall(
    repository.extend({ identity: recoveryKey }),
    ({ archives }, { name, identity }) => archives.repositoryConfirm(name, identity),
  ),
  RepositoryTest: memberCall(repository, ({ archives }, { name }) => archives.repositoryTest(name)),
  RepositoryForget: memberCall(repository, ({ archives }, { name }) =>
    archives.repositoryForget(name),
  ),
  RepositoryPrune: memberCall(repository, ({ archives }, { name }) =>
    archives.repositoryPrune(name),
  ),
  RepositoryVerify: memberCall(
    repository.extend({ share: z.number().gt(0).max(1) }),
    ({ archives }, { name, share }) => archives.repositoryVerify(name, share),
  ),
  ArchiveCreate: memberCall(
    z.object({ volumes, repository: repositoryName }),
    ({ archives }, asked) => archives.archiveCreate(asked.volumes, asked.repository),
  ),
  ArchiveList: memberCall(
    z.object({ repository: repositoryName, volume: z.literal("").or(volumeName) }),
    ({ archives }, asked) => archives.archiveList(asked.repository, asked.volume),
  ),
  ArchiveDelete: memberCall(archive, ({ archives }, asked) =>
    archives.archiveDelete(asked.repository, asked.score),
  ),
  ArchiveLock: memberCall(archive.extend({ untilMs: wallTime }), ({ archives }, asked) =>
    archives.archiveLock(asked.repository, asked.score, asked.untilMs),
  ),
  ArchiveSchedule: memberCall(
    z.object({
      volumes,
      repository: repositoryName,
      rule: z.object({ everyMs: archiveEveryMs, keep: keepRule }).nullable(),
    }),
    ({ archives }, asked) => archives.archiveSchedule(asked.volumes, asked.repository, asked.rule),
  ),
  ArchiveRestore: memberCall(archive.extend({ volume: volumeName }), ({ archives }, asked) =>
    archives.archiveRestore(asked.repository, asked.score, asked.volume),
  ),
  Backups: memberCall(z.object({}), ({ archives }) => archives.backups()),
} as const satisfies Record<string, MemberCall>;
