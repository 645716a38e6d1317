import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { writePrivateFile } from "../../../control/api/api-secret-io.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import { type BrickIdentity, writeIdentity } from "../data-folder/brick-identity-io.ts";
import { requireSpace, withStartSpace } from "./start-space-io.ts";

/** On a full file system, a new brick reports the problem, exits, and leaves no files behind. */

const identity: BrickIdentity = {
  version: 1,
  clusterId: "0123456789abcdef".repeat(2),
  number: 1,
  uuid: "ab".repeat(16),
  origin: "init",
  begun: false,
  listen: "127.0.0.1:3270",
  portal: "127.0.0.1:3260",
  announce: "127.0.0.1:3260",
  api: "127.0.0.1:3280",
  domain: "",
  capacityBytes: 256 * MiB,
  peers: [],
};

async function inFolder(action: (folder: string) => void | Promise<void>): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), "end-space-"));
  try {
    await action(folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function isNoSpace(what: RegExp): (error: unknown) => boolean {
  return (error) =>
    error instanceof BrickStartError && error.code === "no_space" && what.test(error.message);
}

function noSpace(): never {
  throw Object.assign(new Error("ENOSPC: no space left on device, write"), { code: "ENOSPC" });
}

test("new bricks without enough space are refused before anything is created", async () => {
  await inFolder((folder) => {
    const data = join(folder, "cluster", "data");
    const single = isNoSpace(
      /cannot make a new brick in .*data: .* space for 12MiB, a new brick needs 104MiB/,
    );
    assert.throws(() => requireSpace(data, 1, 12 * MiB), single);
    const three = isNoSpace(/cannot make 3 new bricks in .* 151MiB, 3 new bricks need 152MiB/);
    assert.throws(() => requireSpace(data, 3, 152 * MiB - 1), three);
    requireSpace(data, 3, 152 * MiB);
    // For a folder that does not exist yet, its parent's file system is checked.
    requireSpace(data, 1);
    assert.deepEqual(readdirSync(folder), []);
  });
});

test("a new brick fails on ENOSPC, even if the file system reports free space", async () => {
  await inFolder(async (folder) => {
    const data = join(folder, "brick-1");
    const said = isNoSpace(/cannot make a new brick in .*brick-1: .* takes no more files or bytes/);
    await assert.rejects(
      withStartSpace(data, () => {}, noSpace),
      said,
    );
  });
});

test("an existing brick on a full file system retries until there is space", async () => {
  await inFolder(async (folder) => {
    writeIdentity(folder, identity);
    const said: string[] = [];
    let tries = 0;
    const done = await withStartSpace(
      folder,
      (line) => said.push(line),
      () => {
        tries += 1;
        return tries === 1 ? noSpace() : "done";
      },
    );
    assert.deepEqual([done, tries, said.length], ["done", 2, 1]);
  });
});

test("a failed write leaves no file behind", async () => {
  await inFolder((folder) => {
    const path = join(folder, "cluster.secret");
    // An unwritable value makes the write fail, as a full disk would.
    assert.throws(() => writePrivateFile(path, Symbol("no text") as unknown as string), TypeError);
    assert.equal(existsSync(path), false);
    writePrivateFile(path, "text");
    assert.equal(existsSync(path), true);
  });
});
