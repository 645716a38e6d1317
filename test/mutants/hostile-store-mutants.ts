import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant makes END trust a store or a backup server. */
export const hostileStoreMutants: readonly Mutant[] = [
  {
    name: "a lock protects only an object's current version",
    file: "brick/backup/store/s3-versions.ts",
    text: "versions.length > 0 ? versions : ",
    instead: "",
    caughtBy: ["brick/backup/store/s3-store.test.ts"],
    scenario: "a lock fails if a hidden version's could be lifted, or if there are too many",
  },
  {
    name: "one denied request hides a bucket's versions for good",
    file: "brick/backup/store/s3-versions.ts",
    text: 'codeOfReply(reply) === "AccessDenied"',
    instead: "false",
    caughtBy: ["brick/backup/store/s3-store.test.ts"],
    scenario: "versions are found as soon as a key that was denied may read them",
  },
  ...inFile("test/real/versioned-buckets.test.ts", [
    {
      name: "old versions are deleted beneath one that END did not write",
      file: "brick/backup/store/sealed-store.ts",
      text: 'return found !== null && found !== "damaged";',
      instead: "return found !== null;",
      scenario: "a prune deletes old versions, but not those beneath one that END did not write",
    },
    {
      name: "the null version is deleted while a put can make it the newest",
      file: "brick/backup/store/s3-versions.ts",
      text: "this.#givesIds ? [] : [nullId]",
      instead: "[] as string[]",
      scenario: "two prunes leave a version of an object while versioning is suspended",
    },
  ]),
  ...inFile("brick/backup/store/sealed-store.test.ts", [
    {
      name: "only the oldest version of a hidden object is tried",
      file: "brick/backup/store/sealed-store.ts",
      text: 'hidden === "damaged") continue;',
      instead: 'hidden === "damaged") break;',
      scenario: "an object that a delete marker or a newer version hides is read, and reported",
    },
    {
      name: "any age file for the repository's public key is accepted",
      file: "brick/backup/store/seals.ts",
      text: "if (!isSameSecret(nonce, macOf(this.#key, name, text))) return null;",
      instead: "",
      scenario: "an age file that somebody made with the public key is not accepted",
    },
    {
      name: "the tags of unencrypted objects are not checked",
      file: "brick/backup/store/seals.ts",
      text: "isSameSecret(tag, tagOf(nonce, body)) ? body : null",
      instead: "body",
      scenario: "an object that was changed, cut short, spliced or swapped is damaged",
    },
    {
      name: "unencrypted objects are not bound to their names",
      file: "brick/backup/store/seals.ts",
      text: "macOf(this.#key, name, kept,",
      instead: 'macOf(this.#key, "", kept,',
      scenario: "an object that was changed, cut short, spliced or swapped is damaged",
    },
    {
      name: "an object may end after any of its pieces",
      file: "brick/backup/store/sealed-store.ts",
      text: "piece === count - 1 ? 1 : 0",
      instead: "0",
      scenario: "an object that was changed, cut short, spliced or swapped is damaged",
    },
    {
      name: "every name in a store counts as END's own",
      file: "brick/backup/store/sealed-store.ts",
      text: "isOwn && name",
      instead: "name",
      scenario: "names that were not made with the repository's key are not listed",
    },
  ]),
  ...inFile("brick/backup/store/folder-store.test.ts", [
    {
      name: "a link in the place of the repository is followed",
      file: "brick/backup/store/safe-folder-io.ts",
      text: "opened.toLowerCase() === path.toLowerCase()",
      instead: 'opened !== ""',
      scenario: "a link in the place of the repository's folder, or above it, is not followed",
    },
    {
      name: "a link in the place of a folder is followed",
      file: "brick/backup/store/safe-folder-io.ts",
      text: "O_DIRECTORY | O_NOFOLLOW",
      instead: "O_DIRECTORY",
      scenario: "no symbolic link below the repository's folder is followed",
    },
    {
      name: "a link in the place of an object is followed",
      file: "brick/backup/store/safe-folder-io.ts",
      text: "O_NOFOLLOW | O_NONBLOCK",
      instead: "O_NONBLOCK",
      scenario: "no symbolic link below the repository's folder is followed",
    },
  ]),
  ...inFile("brick/backup/repository.slow.test.ts", [
    {
      name: "a changed repository.json is believed",
      file: "brick/backup/repository-file.ts",
      text: 'file === null || !isSameSecret(Buffer.from(file.mac, "hex"), macOfFacts(identity, file))',
      instead: "file === null",
      scenario: "a store cannot switch encryption off, or stop a restore, through repository.json",
    },
    {
      name: "a lock leaves its own object unprotected",
      file: "brick/backup/retention.ts",
      text: "[name, ...locks, ",
      instead: "[name, ",
      scenario: "a lock keeps all that a restore needs from somebody with the store's credentials",
    },
    {
      name: "retention goes by the clock",
      file: "brick/backup/retention.ts",
      text: "b.record.sequence - a.record.sequence",
      instead: "0 * (b.record.sequence - a.record.sequence)",
      scenario: "backups from a time when the clock was ahead expire like any others",
    },
  ]),
  ...inFile("brick/backup/store/servers-store.test.ts", [
    {
      name: "a fragment passes for one of any object",
      file: "brick/backup/store/fragment.ts",
      text: "!isSameSecret(mac, macOf(key, name, bytes.subarray(0, macAt)))",
      instead: "mac.length < macBytes",
      scenario: "a server that forges or swaps fragments counts as missing, and is named",
    },
  ]),
  ...inFile("brick/backup/store/hostile-servers.test.ts", [
    {
      name: "a server that falsifies ranges is not named",
      file: "brick/backup/store/servers-store.ts",
      text: "this.#ranges.check(name, put, data);",
      instead: "",
      scenario: "a server that falsifies only ranges is named when the whole object is read",
    },
  ]),
  ...inFile("brick/backup/server/backup-server.test.ts", [
    {
      name: "a backup server's changes overlap",
      file: "brick/backup/server/backup-server.ts",
      text: "this.#inTurn(act)",
      instead: "act()",
      scenario: "concurrent deletions and replacements of one object free its space only once",
    },
    {
      name: "folders and locks take no quota",
      file: "brick/backup/server/backup-server.ts",
      text: ' + name.split("/").length',
      instead: "",
      scenario: "empty objects, their locks and their folders count towards the quota",
    },
  ]),
  ...inFile("brick/backup/several-writers.test.ts", [
    {
      name: "a run resumes from the checkpoint of another snapshot",
      file: "brick/backup/backup-run.ts",
      text: "begun?.record.snapshot.takenMs !== this.#about.snapshot.takenMs",
      instead: "begun === null",
      scenario:
        "a run does not resume from the checkpoint of another snapshot that had the same id",
    },
  ]),
  ...inFile("test/sim/backups/hostile-stores.test.ts", [
    {
      name: "a backup that a verification did not see counts as checked",
      file: "brick/backup/verify.ts",
      text: "backups.filter(({ name }) => !deleted.has(name))",
      instead: "backups",
      scenario: "a store cannot keep a backup out of a verification and yet list it afterwards",
    },
    {
      name: "a repository is created among other people's files",
      file: "brick/backup/worker/local-worker.ts",
      text: "if (found === null) return made;",
      instead: 'if (found !== "") return made;',
      scenario:
        "a repository is created only in an empty place, and a refusal leaves nothing behind",
    },
    {
      name: "a store that hangs is never reported",
      file: "brick/backup/store/watched-store.ts",
      text: "() => this.#setHanging(true)",
      instead: "() => {}",
      scenario: "stores that hang are reported within a minute, and delay no other repository",
    },
    {
      name: "a dropped backup stays the last good one",
      file: "control/backup/missing-backups.ts",
      text: "before.has(start) && !isListed",
      instead: "false",
      scenario:
        "a backup that its store has dropped is reported, and is no longer the last good one",
    },
  ]),
];
