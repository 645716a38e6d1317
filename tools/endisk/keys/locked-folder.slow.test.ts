import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { after, mock, test } from "node:test";
import { recoveryKeyOf } from "../../../brick/crypt/recovery-key.ts";
import { readSecret, secretFolderOf } from "../../../control/api/api-secret-io.ts";
import { masterKeyOf } from "../server/master-key-io.ts";
import { keyFolderFor, readKeys } from "./key-folder-io.ts";
import { KeyKeeper, openSealed, storeFirstSecret, unlockFolder } from "./locked-folder-io.ts";

const root = fs.mkdtempSync(join(tmpdir(), "endisk-keys-"));
after(() => {
  delete process.env.ENDISK_KEYS;
  fs.rmSync(root, { recursive: true });
});

const brick = { clusterId: "ab".repeat(16), number: 1 };
const [secret, nextSecret] = [randomBytes(32), randomBytes(32)];
const newFolder = () => fs.mkdtempSync(join(root, "folder-"));

/** All folders so far go to a machine that has no keys. */
function changeMachine(): void {
  if (process.env.ENDISK_KEYS?.startsWith(root)) {
    fs.rmSync(process.env.ENDISK_KEYS, { recursive: true });
  }
  process.env.ENDISK_KEYS = newFolder();
}

/** Does with the keys what a brick's start does. */
function start(folder: string, { level = 2, as = brick, given = [] as Buffer[] } = {}) {
  assert.ok(unlockFolder(folder, as, given), "the folder is locked");
  const keeper = new KeyKeeper({ dataFolder: folder, masterKeyFile: null, log() {} }, as);
  const masterKey = masterKeyOf(folder, join(folder, "store"), null).bytes;
  keeper.renewSealed();
  keeper.onState({ level });
  return { keeper, masterKey };
}

/** A brick that has run, and has sealed a volume's key with its master key. */
function usedBrick(level: number, as = brick) {
  const folder = newFolder();
  storeFirstSecret(folder, as, { secret, level });
  const started = start(folder, { level, as });
  fs.mkdirSync(join(folder, "store/keys"), { recursive: true });
  fs.writeFileSync(join(folder, "store/keys/00001.key"), "");
  return { folder, ...started };
}

function holds(folder: string, keys: readonly Buffer[]): boolean {
  const files = fs.readdirSync(folder, { withFileTypes: true }).filter((entry) => entry.isFile());
  const texts = files.map(({ name }) => fs.readFileSync(join(folder, name), "latin1"));
  return keys.some((key) => texts.some((text) => text.includes(key.toString("hex"))));
}

/** Lets `action` make so many changes of files, and no further one. False if it needed no more. */
async function cutAfter(steps: number, action: () => unknown): Promise<boolean> {
  let left = steps;
  const changes = ["mkdirSync", "writeFileSync", "renameSync", "rmSync", "symlinkSync"] as const;
  for (const name of [...changes, "writeSync", "fsyncSync"] as const) {
    const real = fs[name] as (...args: unknown[]) => unknown;
    mock.method(fs, name, (...args: unknown[]) => {
      if (left-- <= 0) throw new Error("the power is cut");
      return real(...args);
    });
  }
  try {
    await action();
  } catch (error) {
    assert.match(String(error), /the power is cut/);
  } finally {
    mock.restoreAll();
  }
  return left < 0;
}

test("a new brick's keys never lie in its data folder, unless an older build may need them", () => {
  changeMachine();
  const folder = newFolder();
  storeFirstSecret(folder, brick, { secret, level: 2 });
  assert.ok(!holds(folder, [secret]));
  assert.ok(!holds(folder, [secret, start(folder).masterKey]));
  assert.equal(
    fs.readFileSync(join(folder, "cluster.secret"), "utf8").trim(),
    secret.toString("hex"),
  );
  assert.deepEqual(fs.readdirSync(usedBrick(1).folder), ["cluster.secret", "master.key", "store"]);
});

type Used = ReturnType<typeof usedBrick>;
const changesOfKeys: Record<string, [number, (used: Used) => unknown]> = {
  "the upgrade": [1, ({ keeper }) => keeper.onState({ level: 2 })],
  "a rotation": [
    2,
    async ({ keeper }) => {
      await keeper.secrets.setNext(nextSecret);
      await keeper.secrets.promote();
    },
  ],
};

test("a folder opens after a cut at any step, also on another machine", async (t) => {
  // A cut is played by the order of the calls, so nothing need be durable.
  t.mock.method(fs, "fsyncSync", () => {});
  for (const [name, [level, change]] of Object.entries(changesOfKeys)) {
    for (let [steps, isCut] = [0, true]; isCut; steps += 1) {
      for (const isMoved of [false, true]) {
        changeMachine();
        const used = usedBrick(level);
        isCut = await cutAfter(steps, () => change(used));
        // Only a finished rotation has shown the new recovery key.
        const isRotated = readKeys(used.folder)!.secret.equals(nextSecret);
        const given = [recoveryKeyOf(isRotated ? nextSecret : secret)];
        if (isMoved) changeMachine();
        const { keeper, masterKey } = start(used.folder, { given: isMoved ? given : [] });
        assert.deepEqual(masterKey, used.masterKey, `step ${steps} of ${name}`);
        const held = Object.values(keeper.secrets.held).map((key) => key?.toString("hex"));
        assert.ok(held.includes((isRotated ? nextSecret : secret).toString("hex")));
        assert.ok(!holds(used.folder, [secret, nextSecret, masterKey]));
      }
      assert.ok(isCut || steps > 10);
    }
  }
});

test("on another machine a folder opens by the recovery key, or by a brick of its cluster", () => {
  changeMachine();
  const { folder, masterKey } = usedBrick(2);
  changeMachine();
  assert.equal(readSecret(folder), null);
  for (const wrong of [[], [recoveryKeyOf(nextSecret)], [secret]]) {
    assert.equal(unlockFolder(folder, brick, wrong), false);
  }
  usedBrick(2, { ...brick, number: 2 });
  assert.deepEqual(start(folder).masterKey, masterKey);
});

test("a recovery key that the operator gives counts as seen, and one that END derives does not", () => {
  for (const isGiven of [true, false]) {
    changeMachine();
    const { folder } = usedBrick(2);
    changeMachine();
    const keys = [recoveryKeyOf(secret)];
    assert.ok(unlockFolder(folder, brick, isGiven ? keys : [], isGiven ? [] : keys));
    assert.equal(start(folder).keeper.isRecoveryKeyUnseen, !isGiven);
  }
});

test("a rotation ends the old recovery key, and leaves the original of a copy alone", async () => {
  changeMachine();
  const [{ folder }, copy] = [usedBrick(2), newFolder()];
  fs.cpSync(folder, copy, { recursive: true });
  const { secrets } = start(copy).keeper;
  await secrets.setNext(nextSecret);
  await secrets.promote();
  assert.deepEqual([readSecret(folder), readSecret(copy)], [secret, nextSecret]);
  changeMachine();
  assert.equal(unlockFolder(copy, brick, [recoveryKeyOf(secret)]), false);
});

test("a secret that is put into the folder counts, as a file or as another brick's link", () => {
  for (const isLink of [false, true]) {
    changeMachine();
    const [{ folder, masterKey }, other] = [usedBrick(2), newFolder()];
    storeFirstSecret(other, { ...brick, number: 2 }, { secret: nextSecret, level: 2 });
    const [from, to] = [other, folder].map((path) => join(path, "cluster.secret"));
    fs.rmSync(to!);
    if (isLink) fs.symlinkSync(fs.readlinkSync(from!), to!);
    else fs.copyFileSync(from!, to!);
    start(folder);
    assert.deepEqual(readKeys(folder), { secret: nextSecret, nextSecret: null, masterKey });
    assert.ok(!holds(folder, [nextSecret]));
  }
});

test("a start with the wrong secret leaves the sealed keys as they are", () => {
  changeMachine();
  const { folder, masterKey } = usedBrick(2);
  changeMachine();
  fs.rmSync(join(folder, "cluster.secret"));
  fs.writeFileSync(join(folder, "cluster.secret"), nextSecret.toString("hex"), { mode: 0o600 });
  assert.throws(() => start(folder), /master.key is missing/);
  assert.deepEqual(start(folder, { given: [recoveryKeyOf(secret)] }).masterKey, masterKey);
});

test("a master key that is missing or damaged on the machine comes back from the sealed copy", () => {
  for (const content of [null, "half a key", randomBytes(32).toString("hex")]) {
    changeMachine();
    const { folder, masterKey } = usedBrick(2);
    const path = join(secretFolderOf(folder), "master.key");
    if (content === null) fs.rmSync(path);
    else fs.writeFileSync(path, content);
    assert.deepEqual(start(folder).masterKey, masterKey);
  }
});

test("a master key that the operator has moved elsewhere leaves the machine and the disk", () => {
  changeMachine();
  const [{ folder }, masterKeyFile] = [usedBrick(2), join(newFolder(), "master.key")];
  fs.renameSync(join(secretFolderOf(folder), "master.key"), masterKeyFile);
  assert.ok(unlockFolder(folder, brick, []));
  new KeyKeeper({ dataFolder: folder, masterKeyFile, log() {} }, brick).renewSealed();
  assert.equal(openSealed(folder, [recoveryKeyOf(secret)])!.masterKey, null);
});

test("a master key can be changed, and a folder that is restored from before has its own", () => {
  changeMachine();
  const [{ folder, masterKey }, older] = [usedBrick(2), newFolder()];
  fs.cpSync(folder, older, { recursive: true });
  fs.rmSync(join(folder, "store/keys"), { recursive: true });
  fs.rmSync(join(secretFolderOf(folder), "master.key"));
  assert.notDeepEqual(start(folder).masterKey, masterKey);
  fs.rmSync(folder, { recursive: true });
  fs.renameSync(older, folder);
  assert.deepEqual(start(folder).masterKey, masterKey);
});

test("nothing opens the folder of a removed brick, not even on its machine", () => {
  changeMachine();
  const { folder, keeper } = usedBrick(2);
  usedBrick(2, { ...brick, number: 2 });
  const copy = newFolder();
  fs.cpSync(folder, copy, { recursive: true });
  new KeyKeeper({ dataFolder: copy, masterKeyFile: null, log() {} }, brick).destroy();
  assert.deepEqual([readSecret(copy), readSecret(folder)], [null, secret]);
  keeper.destroy();
  assert.deepEqual(fs.readdirSync(keyFolderFor(folder, brick)), []);
  assert.equal(unlockFolder(folder, brick, [recoveryKeyOf(secret)]), false);
});

test("a removed brick destroys its keys also if they are still in its data folder", () => {
  changeMachine();
  const { folder, keeper, masterKey } = usedBrick(1);
  keeper.destroy();
  assert.ok(!holds(folder, [secret, masterKey]));
  assert.equal(unlockFolder(folder, brick, []), false);
});

test("a brick says so if its keys would lie inside its data folder, or in a cache", (t) => {
  const places: [(folder: string) => string, RegExp][] = [
    [(folder) => join(folder, ".local/state"), /lies inside the data folder/],
    [() => "/var/cache/endisk/endisk/keys", /is a cache/],
  ];
  for (const [placeFor, fault] of places) {
    changeMachine();
    const { folder, keeper } = usedBrick(1);
    process.env.ENDISK_KEYS = placeFor(folder);
    const moved = new KeyKeeper({ dataFolder: folder, masterKeyFile: null, log() {} }, brick);
    // Whatever the brick decides, nothing may be written outside the test's folder.
    const mkdir = t.mock.method(fs, "mkdirSync", () => assert.fail("it stores the keys there"));
    moved.onState({ level: 2 });
    mkdir.mock.restore();
    delete process.env.ENDISK_KEYS;
    assert.match(moved.fault!, fault);
    assert.deepEqual(readSecret(folder), keeper.secrets.current);
  }
});

test("an empty HOME does not put the keys below the working directory", (t) => {
  const env = { ...process.env };
  t.after(() => Object.assign(process.env, env));
  Object.assign(process.env, { HOME: "", XDG_STATE_HOME: "", ENDISK_KEYS: "" });
  assert.ok(keyFolderFor(root, brick).startsWith(join(userInfo().homedir, ".local")));
});

test("keys stay in the data folder if a reboot would take the key folder", (t) => {
  changeMachine();
  const { statSync } = fs;
  const keys = process.env.ENDISK_KEYS!;
  t.mock.method(fs, "statfsSync", () => ({ type: 0x01021994 }));
  t.mock.method(fs, "statSync", (path: string, options?: fs.StatSyncOptions) =>
    path === keys ? { dev: -1 } : statSync(path, options),
  );
  const { folder, keeper } = usedBrick(2);
  assert.equal(secretFolderOf(folder), folder);
  assert.match(keeper.fault!, /would not outlive a reboot/);
  assert.ok(!fs.existsSync(keyFolderFor(folder, brick)));
});
