import { inFile, type Mutant } from "./mutant.ts";

const folder = "brick/backup/store/folder-store-io.ts";
const servers = "brick/backup/store/servers-store.ts";
const order = "a put syncs the file, renames it, and then syncs its folders";
const missed = "daily maintenance applies the puts and deletions that a server missed while down";

/** Each mutant loses objects of a repository, or lets somebody else have them. */
export const storeMutants: readonly Mutant[] = [
  {
    name: "a small write that repeats a chunk does not protect it",
    file: "brick/store/chunk-store.ts",
    text: "protection.protect(chunk.key, owner, known);\n      return;",
    instead: "return;",
    caughtBy: ["brick/store/store.test.ts"],
    scenario: "a small chunk that is logged again without a look-up protects its first copy",
  },
  ...inFile("brick/backup/store/folder-store.test.ts", [
    {
      name: "an object in a folder has its name before its bytes are durable",
      file: folder,
      text: "      await file.sync();\n",
      instead: "",
      scenario: order,
    },
    {
      name: "the name of an object in a folder is not made durable",
      file: folder,
      text: "    for (const folder of folders.toReversed()) await folder.sync();\n",
      instead: "",
      scenario: order,
    },
    {
      name: "a folder whose file system is not mounted takes objects",
      file: folder,
      text: "if (parts.length > 0) await this.#requireMarker(root);",
      instead: "",
      scenario: "a folder without repository.json is refused, since it may be unmounted",
    },
    {
      name: "locked objects in a folder can be deleted",
      file: folder,
      text: "await this.#at(name, (folders, entry) => this.#requireUnlocked(name, folders.at(-1)!, entry));",
      instead: "",
      scenario: "a damaged lock file still prevents deletion",
    },
  ]),
  ...inFile("brick/backup/store/servers-store.test.ts", [
    {
      name: "a change counts once half of the backup servers have it",
      file: "brick/backup/store/server-placement.ts",
      text: "Math.ceil((3 * serverCount) / 4)",
      instead: "Math.ceil(serverCount / 2)",
      scenario: "a put needs 12 of 16 servers, and a listing fails rather than omit objects",
    },
    {
      name: "the object that seems newest counts, however few backup servers have it",
      file: servers,
      text: "      puts.find(({ count }) => count >= this.#readQuorum) ??\n",
      instead: "",
      scenario: "with a 1+3 code, a server that missed a change does not resurrect the old object",
    },
    {
      name: "what a few backup servers still have is not deleted",
      file: servers,
      text: "return present + unknown <= this.#serverCount - writeQuorum(this.#serverCount);",
      instead: "return present + unknown === 0;",
      scenario: missed,
    },
    {
      name: "objects that are on their way to backup servers are taken for what is left of deleted ones",
      file: "brick/backup/store/servers-upkeep.ts",
      text: "header.storedMs > nowMs - settledMs",
      instead: "header.storedMs > nowMs",
      scenario: missed,
    },
    {
      name: "a backup server's fragment is taken for the one that it had before",
      file: servers,
      text: "if (member?.header.index === index) return member.bytes;",
      instead: "if (member !== null) return member.bytes;",
      scenario: "reads bypass damaged fragments, and the daily scrub finds and rebuilds them",
    },
    {
      name: "a range is read without asking whether the object was replaced",
      file: servers,
      text: "const isSame = header !== null && isSamePut(header, put);",
      instead: "const isSame = header !== null;",
      scenario: "a range read returns the new data after another client replaced the object",
    },
    {
      name: "damaged fragments are used",
      file: "brick/backup/store/fragment.ts",
      text: "return isWhole && hash.equals(header.memberHash) ? member : null;",
      instead: "return isWhole ? member : null;",
      scenario: "reads bypass damaged fragments, and the daily scrub finds and rebuilds them",
    },
  ]),
  ...inFile("brick/backup/server/signature.test.ts", [
    {
      name: "a backup server serves everybody who knows the id of its key",
      file: "brick/backup/server/signature.ts",
      text: 'return isRight ? null : "SignatureDoesNotMatch";',
      instead: "return isRight ? null : null;",
      scenario: "a request that is altered, expired or signed with another key is refused",
    },
  ]),
];
