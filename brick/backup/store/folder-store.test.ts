import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import fs, { type FileHandle } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { codeOf, folderFault } from "./folder-faults.ts";
import { FolderStore } from "./folder-store-io.ts";
import { examineStore, namesIn, rejectsWith } from "./testing/store-suite.ts";

const some = [Buffer.from("some")];
const makeFolder = () => mkdtempSync(join(tmpdir(), "endisk-folder-store-"));

async function withFolder(body: (folder: string, store: FolderStore) => Promise<void>) {
  const folder = makeFolder();
  try {
    await body(folder, new FolderStore(folder));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

examineStore("folder", { locks: "refuses" }, async () => {
  const folder = makeFolder();
  let aheadMs = 0;
  const nowMs = () => Date.now() + aheadMs;
  const store = new FolderStore(folder, { nowMs });
  await store.put("repository.json", some);
  return {
    store,
    nowMs,
    sleep: async (forMs) => void (aheadMs += forMs),
    close: async () => rmSync(folder, { recursive: true }),
  };
});

describe("a repository in a folder", () => {
  test("a missing folder is neither created nor mistaken for an empty one", async () => {
    await withFolder(async (folder) => {
      const store = new FolderStore(join(folder, "not-mounted"));
      await rejectsWith("wrong", () => store.put("repository.json", some));
      await rejectsWith("wrong", () => store.put("blocks/1", some));
      await rejectsWith("wrong", () => store.get("repository.json"));
      await rejectsWith("wrong", () => namesIn(store, ""));
      assert.deepEqual(readdirSync(folder), []);
    });
  });

  test("a folder without repository.json is refused, since it may be unmounted", async () => {
    await withFolder(async (folder, store) => {
      assert.equal(await store.get("repository.json"), null);
      await rejectsWith("wrong", () => store.put("blocks/1", some));
      await rejectsWith("wrong", () => store.get("blocks/1"));
      await rejectsWith("wrong", () => store.remove(["blocks/1"]));
      await rejectsWith("wrong", () => namesIn(store, "blocks/"));
      assert.deepEqual(readdirSync(folder), []);
      await store.put("repository.json", some);
      await store.put("blocks/1", some);
      assert.deepEqual(await namesIn(store, ""), ["blocks/1", "repository.json"]);
    });
  });

  test("no list prefix escapes the repository's folder", async () => {
    await withFolder(async (folder) => {
      const inside = join(folder, "repository");
      const outside = join(folder, "notes~new-year");
      mkdirSync(inside);
      writeFileSync(outside, "of somebody else");
      utimesSync(outside, 0, 0);
      const store = new FolderStore(inside);
      await store.put("repository.json", some);
      for (const prefix of ["../", "blocks/../../", "/", "//"]) {
        assert.deepEqual(await namesIn(store, prefix), []);
      }
      assert.deepEqual(readdirSync(folder), ["notes~new-year", "repository"]);
    });
  });

  test("no symbolic link below the repository's folder is followed", async () => {
    await withFolder(async (folder) => {
      const [inside, outside] = [join(folder, "repository"), join(folder, "brick")];
      for (const path of [inside, join(inside, "pages"), outside]) mkdirSync(path);
      writeFileSync(join(outside, "secret"), "kept");
      const store = new FolderStore(inside);
      await store.put("repository.json", some);
      symlinkSync(outside, join(inside, "removals"));
      symlinkSync(outside, join(inside, "pages/deeper"));
      symlinkSync(join(outside, "secret"), join(inside, "pages/1"));
      await rejectsWith("wrong", () => namesIn(store, "removals/"));
      await rejectsWith("wrong", () => store.remove(["removals/secret"]));
      await rejectsWith("wrong", () => store.put("removals/secret", some));
      await rejectsWith("wrong", () => store.lock("removals/secret", Date.now() + 1000));
      await rejectsWith("wrong", () => store.get("pages/deeper/secret"));
      await rejectsWith("wrong", () => store.get("pages/1"));
      assert.deepEqual(await namesIn(store, ""), ["repository.json"]);
      await store.put("pages/1", some);
      assert.deepEqual(readdirSync(outside), ["secret"]);
      assert.equal(await fs.readFile(join(outside, "secret"), "utf8"), "kept");
    });
  });

  test("a link in the place of the repository's folder, or above it, is not followed", async () => {
    await withFolder(async (folder) => {
      mkdirSync(join(folder, "brick/backups"), { recursive: true });
      symlinkSync(join(folder, "brick"), join(folder, "repository"));
      for (const address of ["repository", "repository/backups"]) {
        const store = new FolderStore(join(folder, address));
        await assert.rejects(store.put("README.txt", some), /leads through a symbolic link/);
      }
      assert.deepEqual(readdirSync(join(folder, "brick"), { recursive: true }), ["backups"]);
    });
  });

  test("a FIFO in the place of an object is refused instead of waited for", async () => {
    await withFolder(async (folder, store) => {
      execFileSync("mkfifo", [join(folder, "repository.json")]);
      await assert.rejects(store.get("repository.json"), /is a special file/);
    });
  });

  test("a folder counts as empty only if it has nothing but a file system's own entries", async () => {
    await withFolder(async (folder, store) => {
      for (const name of ["lost+found", "System Volume Information"]) mkdirSync(join(folder, name));
      assert.equal(await store.anyContent(), null);
      mkdirSync(join(folder, "my photos"));
      assert.equal(await store.anyContent(), "my photos");
    });
  });

  test("temporary files left by a crash are never listed, and are deleted after a day", async () => {
    await withFolder(async (folder, store) => {
      await store.put("repository.json", some);
      await store.put("blocks/1", some);
      const [old, young] = ["blocks/2~new-7-1-1", "blocks/3~new-7-1-2"].map((name) =>
        join(folder, name),
      ) as [string, string];
      for (const path of [old, young]) writeFileSync(path, "half");
      const twoDaysAgo = Date.now() / 1000 - 2 * 86_400;
      utimesSync(old, twoDaysAgo, twoDaysAgo);
      assert.deepEqual(await namesIn(store, "blocks/"), ["blocks/1"]);
      assert.deepEqual(readdirSync(join(folder, "blocks")), ["1", "3~new-7-1-2"]);
    });
  });

  test("names are listed in byte order, also across folders", async () => {
    await withFolder(async (_folder, store) => {
      await store.put("repository.json", some);
      const names = ["a-b", "a.b/c", "a/b", "a0"].map((name) => `x/${name}`);
      for (const name of names) await store.put(name, some);
      assert.deepEqual(await namesIn(store, "x/"), names);
    });
  });

  test("removing objects also removes their lock files and empty folders", async () => {
    await withFolder(async (folder, store) => {
      await store.put("repository.json", some);
      await store.put("backups/digest/time", some);
      await store.lock("backups/digest/time", Date.now() - 1000);
      await store.remove(["backups/digest/time"]);
      assert.deepEqual(readdirSync(folder), ["repository.json"]);
    });
  });

  test("a put syncs the file, renames it, and then syncs its folders", async (t) => {
    await withFolder(async (folder, store) => {
      await store.put("repository.json", some);
      const steps: string[] = [];
      const probe = await fs.open(folder);
      const handles: FileHandle = Object.getPrototypeOf(probe);
      await probe.close();
      const { sync } = handles;
      t.mock.method(handles, "sync", async function (this: FileHandle) {
        // Other tests of this process may sync files of their own.
        if (readlinkSync(`/proc/self/fd/${this.fd}`).startsWith(folder)) {
          steps.push((await this.stat()).isDirectory() ? "sync a folder" : "sync the file");
        }
        return sync.call(this);
      });
      const { rename } = fs;
      t.mock.method(fs, "rename", async (from: string, to: string) => {
        await rename(from, to);
        steps.push("rename");
      });
      syncBuiltinESMExports();
      try {
        await store.put("blocks/1", some);
      } finally {
        t.mock.restoreAll();
        syncBuiltinESMExports();
      }
      assert.deepEqual(steps, ["sync the file", "rename", "sync a folder", "sync a folder"]);
    });
  });

  test("a listing does not open its folder again for each file", async (t) => {
    await withFolder(async (folder, store) => {
      await store.put("repository.json", some);
      mkdirSync(join(folder, "blocks"));
      const names = Array.from({ length: 600 }, (_, at) => `blocks/${1000 + at}`);
      for (const name of names) writeFileSync(join(folder, name), "");
      const open = t.mock.method(fs, "open");
      syncBuiltinESMExports();
      try {
        assert.deepEqual(await namesIn(store, "blocks/"), names);
      } finally {
        t.mock.restoreAll();
        syncBuiltinESMExports();
      }
      const opens = open.mock.calls.filter((call) => call.arguments[0] === folder).length;
      assert.ok(opens > 0 && opens < 10, `${opens} times`);
    });
  });

  test("a damaged lock file still prevents deletion", async () => {
    await withFolder(async (folder, store) => {
      await store.put("repository.json", some);
      mkdirSync(join(folder, "blocks"));
      await store.put("blocks/1", some);
      writeFileSync(join(folder, "blocks/1~lock"), "");
      await rejectsWith("locked", () => store.remove(["blocks/1"]));
      assert.deepEqual(await namesIn(store, "blocks/"), ["blocks/1"]);
    });
  });

  test("system errors become store faults with advice", () => {
    const faultOf = (code: string) => {
      const { fault, message } = folderFault("/srv/x", Object.assign(new Error("no"), { code }));
      return [fault, message];
    };
    assert.deepEqual(faultOf("ENOSPC"), [
      "full",
      "/srv/x: its file system is full: free some space (ENOSPC)",
    ]);
    assert.equal(faultOf("EROFS")[0], "denied");
    assert.equal(faultOf("ESTALE")[0], "unreachable");
    assert.equal(codeOf(null), "");
  });
});
