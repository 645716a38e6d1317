import { inFile, type Mutant } from "./mutant.ts";

const sharedRepository =
  "no backup loses data while two clusters write to a repository and two machines prune it";
const ranForDays = "a backup that stalled for days notices that its own blocks were pruned";

/** Each mutant lets a backup lose data, or gives back something else than it should. */
export const backupMutants: readonly Mutant[] = [
  ...inFile("brick/backup/several-writers.test.ts", [
    {
      name: "a backup is published without another look at the removal lists",
      file: "brick/backup/backup-run.ts",
      text: "      if (this.#lists.some(({ name }) => !this.#checked.has(name))) continue;\n",
      instead: "",
      scenario: "a backup uploads the blocks that it reuses if they are pruned while it runs",
    },
    {
      name: "listed places are freed without a second look",
      file: "brick/backup/prune.ts",
      text: "live[at]! |= bits;",
      instead: "live[at]! |= bits & 0;",
      scenario:
        "a backup that is published just after its blocks were listed for removal keeps them",
    },
  ]),
  ...inFile("test/sim/backups/backup-history.long.test.ts", [
    {
      name: "a page is used again although its blocks may lie elsewhere",
      file: "brick/backup/backup-run.ts",
      text: "const whole = blake3(page);",
      instead: "const whole = hash;",
      scenario: sharedRepository,
    },
    {
      name: "a rewritten pack loses the places of its blocks",
      file: "brick/backup/prune.ts",
      text: "  const kept = frames.map((frame, slot) => {\n    if (!hasBit(live, slot)) return zeros;",
      instead:
        "  const kept = frames.flatMap((frame, slot) => {\n    if (!hasBit(live, slot)) return [];",
      scenario: sharedRepository,
    },
  ]),
  ...inFile("brick/backup/backup-run.slow.test.ts", [
    {
      name: "listed places are freed at once",
      file: "brick/backup/prune.ts",
      text: "const waitMs = 24 * hour;",
      instead: "const waitMs = 0;",
      scenario: "a prune right before a backup is published frees nothing that the backup uses",
    },
    {
      name: "new packs are taken for unused",
      file: "brick/backup/prune.ts",
      text: "const graceMs = 24 * hour;",
      instead: "const graceMs = 0;",
      scenario: "a prune right before a backup is published frees nothing that the backup uses",
    },
    {
      name: "an older backup of the same snapshot is trusted",
      file: "brick/backup/repository.ts",
      text: "if (isClear && (await this.isInTime(backup)))",
      instead: "if (isClear || (await this.isInTime(backup)) || true)",
      scenario: "a retry replaces a backup whose run stalled for days before committing it",
    },
    {
      name: "what comes from the last backup is trusted",
      file: "brick/backup/backup-run.ts",
      text: "const isClear = this.#base === null || isClearOf(this.#base, list);",
      instead: "const isClear = this.#base === null || isClearOf(this.#base, list) || true;",
      scenario: "a backup uploads blocks again if they were pruned from its base backup",
    },
    {
      name: "a backup without a base reads unchanged empty space",
      file: "brick/backup/backup-run.ts",
      text: "await this.#scanChanges(old, old === null);",
      instead: "await this.#scanChanges(old, false);",
      scenario: "a backup whose base is gone reads the volume's data, and none of its empty space",
    },
    {
      name: "runs use blocks that are on a removal list",
      file: "brick/backup/backup-run.ts",
      text: '    if (known !== undefined && !this.#dead.has("blocks", known)) return { hash, place: known };',
      instead: "    if (known !== undefined) return { hash, place: known };",
      scenario: "blocks scheduled for pruning are uploaded again, even if a newer backup uses them",
    },
    {
      name: "a backup counts however late it was published",
      file: "brick/backup/repository.ts",
      text: "const publishMsMax = 60 * 60_000;",
      instead: "const publishMsMax = Number.POSITIVE_INFINITY;",
      scenario: ranForDays,
    },
    {
      name: "a brick remembers blocks that were deleted",
      file: "brick/backup/known-blocks.ts",
      text: '    this.#removeWhere("b", (_key, place) => dead.has("blocks", place));\n',
      instead: "",
      scenario: "the dedup cache drops pruned blocks, even after the record of the prune expired",
    },
    {
      name: "removal lists are forgotten as soon as they are carried out",
      file: "brick/backup/prune.ts",
      text: "const listMsMax = 90 * 24 * hour;",
      instead: "const listMsMax = 0;",
      scenario: "the dedup cache drops pruned blocks, even after the record of the prune expired",
    },
  ]),
  ...inFile("brick/backup/several-writers.test.ts", [
    {
      name: "a lock can be made shorter",
      file: "brick/backup/retention.ts",
      text: "lock.untilMs = Math.max(lock.untilMs, ",
      instead: "lock.untilMs ||= Math.max(0, ",
      scenario: "the lock that a restore takes on a backup does not shorten a concurrent lock",
    },
    {
      name: "a removal list vouches for backups that it has not seen",
      file: "brick/backup/used-places.ts",
      text: "if (await walkBackup(repository, name, used)) backups.push(name);",
      instead: "if ((await walkBackup(repository, name, used)) || true) backups.push(name);",
      scenario: "a new backup stays intact if its base backup is deleted during a prune",
    },
    {
      name: "a schedule may delete the only whole backup of a snapshot",
      file: "brick/backup/retention.ts",
      text: "!kept.has(id) &&",
      instead: "(!kept.has(id) || name !== backups[0]?.name) &&",
      scenario:
        "a damaged backup that commits late does not evict an intact one of the same snapshot",
    },
    {
      name: "a repeated run deletes a backup that is being restored",
      file: "brick/backup/backup-run.ts",
      text: "for (const name of doubtful) await unlessDenied(removeBackup(repository, name));",
      instead: "await unlessDenied(objects.remove(doubtful));",
      scenario: "backing up a snapshot again does not delete its earlier backup if that is locked",
    },
  ]),
  ...inFile("brick/backup/store/s3-store.test.ts", [
    {
      name: "any answer is taken for a list",
      file: "brick/backup/store/s3-store.ts",
      text: 'const isList = xml.includes("</ListBucketResult>");',
      instead: 'const isList = xml !== "";',
      scenario: "a truncated or non-S3 reply is not mistaken for a complete listing",
    },
  ]),
  ...inFile("brick/backup/repository.slow.test.ts", [
    {
      name: "a page that could not be read hides what it names",
      file: "brick/backup/used-places.ts",
      text: 'if (!used.has("pages", entry.place)) news.push(entry);',
      instead: 'if (used.add("pages", entry.place)) news.push(entry);',
      scenario: "a prune refuses a damaged page, even if an unfinished backup has led to it first",
    },
    {
      name: "the last backup of a volume goes with the others",
      file: "brick/backup/retention.ts",
      text: "    backups[0]?.record.snapshot.id,\n",
      instead: "",
      scenario: "retention never deletes locked backups, backups in use or the newest backup",
    },
  ]),
];
