import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { backUpVolume } from "../backup-run.ts";
import { FolderStore } from "../store/folder-store-io.ts";
import { BackupScene, MemoryVolume } from "../testing/backup-scene.ts";

for (const isEncrypted of [true, false]) {
  const kind = isEncrypted ? "an encrypted" : "an unencrypted";
  test(`restore.py restores from ${kind} repository, and notices a swapped pack`, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), "endisk-script-"));
    t.after(() => rmSync(folder, { recursive: true }));
    const at = (name: string) => join(folder, name);
    mkdirSync(at("r"));
    const scene = new BackupScene();
    scene.wallMs = Date.now();
    const repository = await scene.create(isEncrypted, new FolderStore(at("r")));
    const volume = new MemoryVolume(1);
    let digest = "";
    for (let count = 0; count < 2; count += 1) {
      for (const grain of [0, 300]) volume.writeRandom(grain);
      const source = volume.snapshot().since(null);
      ({ digest } = (
        await backUpVolume(scene.deps(repository), scene.about(volume), source, null)
      ).record);
    }
    writeFileSync(at("key"), scene.seal.identity);
    copyFileSync(new URL("guide/restore.py", import.meta.url), at("r/restore.py"));
    writeFileSync(at("r/json.py"), "print('code of the store')");
    const restore = (flags: string[], image: string) => {
      const args = [...flags, at("r/restore.py"), "--key", at("key"), at("r"), digest, at(image)];
      const { status, stdout, stderr } = spawnSync("python3", args, { encoding: "utf8" });
      return `${status} ${stdout}${stderr}`;
    };
    assert.match(restore([], "a.img"), /^1 Run this script with `python3 -I`/);
    assert.match(restore(["-I"], "a.img"), /^0 \S+ is restored, and verified\n$/);
    assert.ok(readFileSync(at("a.img")).equals(volume.snapshot().bytes()));
    assert.equal(statSync(at("a.img")).mode & 0o777, 0o600);
    assert.match(restore(["-I"], "no/a.img"), /^1 [^\n]*No such file[^\n]* is incomplete\.\n$/);
    await repository.objects.put(`backups/${"5".repeat(32)}`, [Buffer.from('{"version":2}')]);
    assert.match(restore(["-I"], "d.img"), /^0 .* verified\n.* has another format version/);
    await repository.objects.remove([`backups/${"5".repeat(32)}`]);
    const packs = readdirSync(at("r/blocks")).map((name) => at(`r/blocks/${name}`));
    const contents = packs.map((pack) => readFileSync(pack));
    for (const pack of packs) writeFileSync(pack, contents.pop()!);
    assert.match(restore(["-I"], "b.img"), /^1 blocks.\w+ is damaged/);
    rmSync(at("key"));
    assert.match(restore(["-I"], "c.img"), /^1 \S+ cannot be read: No such file/);
  });
}
