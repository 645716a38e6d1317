import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { backUpVolume } from "../../brick/backup/backup-run.ts";
import { prune, pruneNow } from "../../brick/backup/prune.ts";
import { Repository } from "../../brick/backup/repository.ts";
import { lockBackup, removeBackup } from "../../brick/backup/retention.ts";
import { s3Place } from "../../brick/backup/store/s3-address.ts";
import { S3Client, type S3Credentials } from "../../brick/backup/store/s3-client-io.ts";
import { S3Store } from "../../brick/backup/store/s3-store.ts";
import { testStore } from "../../brick/backup/store/test-store.ts";
import { rejectsWith } from "../../brick/backup/store/testing/store-suite.ts";
import { element, elementsOf, textOf } from "../../brick/backup/store/xml-text.ts";
import { storeNowMs } from "../../brick/backup/store-time.ts";
import { BackupScene, MemoryVolume } from "../../brick/backup/testing/backup-scene.ts";
import { verifyBackups } from "../../brick/backup/verify.ts";
import { realClock } from "../../brick/platform/linux/platform-io.ts";
import { grainBytes, KiB } from "../../brick/sizes.ts";
import {
  narrowKey,
  type RunningStore,
  startMinio,
  storeKey,
  untilDone,
} from "../harness/object-stores-io.ts";

/** Backs up to MinIO and prunes there, and counts the bucket's bytes over all versions. */

let minio: RunningStore;
let bucketCount = 0;
before(async () => {
  minio = await startMinio();
});
after(() => minio.close());

/** The permissions that docs/guides/backups.md names. */
const basic = ["GetObject", "PutObject", "DeleteObject", "ListBucket"];
const forVersions = ["ListBucketVersions", "GetObjectVersion", "DeleteObjectVersion"];
const forLocks = ["GetObjectRetention", "PutObjectRetention"];

/** What removal lists and the like may add to a bucket. */
const recordsBytesMax = 4 * KiB;
/** The second backup replaces 12 of the first one's 16 grains. */
const deadBytes = 12 * grainBytes;

type Kind = "plain" | "versioned" | "with Object Lock" | "with a default retention";

async function makeBucket(kind: Kind) {
  bucketCount += 1;
  const place = s3Place({ address: `s3://bucket${bucketCount}/end`, ...minio });
  const owner = new S3Client(place, storeKey);
  const configure = (subject: string, xml: string) =>
    owner.call({ method: "PUT", key: "", query: { [subject]: "" }, body: [Buffer.from(xml)] });
  const keepVersions = (status = "Enabled") =>
    configure("versioning", element("VersioningConfiguration", element("Status", status)));
  const headers = { "x-amz-bucket-object-lock-enabled": String(kind.startsWith("with")) };
  await untilDone(() => owner.call({ method: "PUT", key: "", headers }));
  if (kind === "versioned") await keepVersions();
  if (kind === "with a default retention") {
    const retention = element("DefaultRetention", element("Mode", "COMPLIANCE"), "<Days>1</Days>");
    const rule = [element("ObjectLockEnabled", "Enabled"), element("Rule", retention)];
    await configure("object-lock", element("ObjectLockConfiguration", ...rule));
  }
  const listed = async (what: "Version" | "DeleteMarker", prefix = "") => {
    const query = { versions: "", prefix: `end/${prefix}` };
    return elementsOf(String((await owner.call({ method: "GET", key: "", query })).body), what);
  };
  return {
    owner,
    keepVersions,
    listed,
    bytes: async (prefix = "") =>
      (await listed("Version", prefix)).reduce((sum, xml) => sum + Number(textOf(xml, "Size")), 0),
    open: (key: S3Credentials = storeKey) => new S3Store(new S3Client(place, key)),
  };
}

/** Makes two backups that share a quarter of one pack. */
async function backUpTwice(store: S3Store) {
  const scene = new BackupScene();
  const repository = await scene.create(true, store);
  const [deps, volume] = [scene.deps(repository), new MemoryVolume(1)];
  const backUp = async (grainCount: number) => {
    for (let grain = 0; grain < grainCount; grain += 1) volume.writeRandom(grain);
    const source = volume.snapshot().since(null);
    return (await backUpVolume(deps, scene.about(volume), source, null)).name;
  };
  const [older, newer] = [await backUp(16), await backUp(12)];
  const damage: string[] = [];
  const seal = { ...scene.seal, onDamage: (what: string) => damage.push(what) };
  const reopen = (other: S3Store) => Repository.open(other, seal);
  return { repository, older, newer, reopen, damage };
}

const pruned = async (repository: Repository, how = pruneNow) =>
  (await how({ repository, random: randomBytes })).freedBytes;
const damagedIn = async (repository: Repository) =>
  (await verifyBackups(repository, 1, 0, randomBytes)).damaged;
const failedChecks = async (store: S3Store) =>
  (await testStore(store, realClock, randomBytes)).filter(({ ok }) => !ok);

// The checks of a store wait for a lock to expire, so the tests run together.
describe("MinIO", { concurrency: true }, () => {
  for (const [kind, actions] of [
    ["plain", basic],
    ["versioned", basic],
    ["versioned", ["*"]],
    ["with Object Lock", [...basic, ...forVersions, ...forLocks]],
  ] as const) {
    test(`a bucket ${kind} shrinks by what a prune reports, with ${actions}`, async () => {
      const bucket = await makeBucket(kind);
      const store = bucket.open(await narrowKey(minio, actions));
      const { repository, older, newer } = await backUpTwice(store);
      await removeBackup(repository, older);
      const beforeBytes = await bucket.bytes();
      const freedBytes = await pruned(repository);
      assert.ok(freedBytes >= deadBytes, `${freedBytes} bytes were freed`);
      const missingBytes = (await bucket.bytes()) - (beforeBytes - freedBytes);
      assert.ok(Math.abs(missingBytes) < recordsBytesMax, `${missingBytes} bytes were not freed`);
      assert.deepEqual(await damagedIn(repository), []);

      await removeBackup(repository, newer);
      await pruned(repository);
      assert.equal((await bucket.bytes("blocks/")) + (await bucket.bytes("pages/")), 0);
      assert.deepEqual(await bucket.listed("DeleteMarker"), []);
      assert.deepEqual(await failedChecks(store), []);
      assert.equal(await bucket.bytes("test/"), 0);
    });
  }

  test("a prune deletes old versions, but not those beneath one that END did not write", async () => {
    const bucket = await makeBucket("versioned");
    const { repository } = await backUpTwice(bucket.open());
    const packs = await repository.namesIn("blocks/");
    const [again, hidden] = packs.map((name) => repository.objects.storedName(name));
    const { bytes } = (await repository.store.get(again!))!;
    await repository.store.put(again!, [bytes]);
    await repository.store.put(hidden!, [Buffer.from("something else")]);
    assert.ok((await pruned(repository, prune)) >= bytes.length);
    const counts = [again!, hidden!, "clock"].map(
      async (name) => (await bucket.listed("Version", name)).length,
    );
    assert.deepEqual(await Promise.all(counts), [1, 2, 1]);
    assert.deepEqual(await damagedIn(repository), []);
  });

  test("a pack that a backup has locked is not compacted", async () => {
    const bucket = await makeBucket("with Object Lock");
    const { repository, older, newer } = await backUpTwice(bucket.open());
    assert.equal(await lockBackup(repository, newer, Date.now() + 3_600_000), true);
    await removeBackup(repository, older);
    const beforeBytes = await bucket.bytes("blocks/");
    assert.ok((await pruned(repository)) < grainBytes);
    assert.equal(await bucket.bytes("blocks/"), beforeBytes);
  });

  test("a default retention is named by a deletion, and stops neither prune nor test", async () => {
    const bucket = await makeBucket("with a default retention");
    const { repository, older } = await backUpTwice(bucket.open());
    await assert.rejects(removeBackup(repository, older), /is locked until 2/);
    const blind = bucket.open(await narrowKey(minio, [...basic, ...forVersions]));
    await rejectsWith("locked", () => blind.remove([repository.objects.storedName(older)]));
    assert.equal((await pruned(repository, prune)) + (await pruned(repository)), 0);
    assert.deepEqual(await failedChecks(bucket.open()), []);
  });

  test("a locked object does not keep those after it from being deleted", async () => {
    const store = (await makeBucket("with Object Lock")).open();
    for (const name of ["a", "b"]) await store.put(name, [Buffer.from(name)]);
    await store.lock("a", Date.now() + 3_600_000);
    await rejectsWith("locked", () => store.remove(["a", "b"]));
    assert.equal(await store.get("b"), null);
  });

  test("a key that cannot delete versions makes backups, hides none, and fails the test", async () => {
    const bucket = await makeBucket("versioned");
    const key = await narrowKey(minio, basic, ["DeleteObjectVersion"]);
    const { older, reopen, damage } = await backUpTwice(bucket.open(key));
    const narrow = await reopen(bucket.open(key));
    await assert.rejects(removeBackup(narrow, older), /needs ListBucketVersions, .*DeleteObjectV/);
    assert.deepEqual(await bucket.listed("DeleteMarker", "backups/"), []);
    assert.match((await failedChecks(bucket.open(key))).at(-1)!.result, /bucket is versioned/);

    const wide = await reopen(bucket.open());
    await removeBackup(wide, older);
    const beforeBytes = await bucket.bytes("blocks/");
    await rejectsWith("denied", () => pruned(narrow));
    assert.equal(await bucket.bytes("blocks/"), beforeBytes);
    assert.deepEqual([await damagedIn(wide), damage], [[], []]);
  });

  test("versioning that is switched on later leaves no delete marker", async () => {
    const bucket = await makeBucket("plain");
    const { repository, older } = await backUpTwice(bucket.open());
    await bucket.keepVersions();
    await removeBackup(repository, older);
    assert.deepEqual(await bucket.listed("DeleteMarker"), []);
    assert.ok((await pruned(repository)) >= deadBytes);
  });

  test("a prune notices versioning that was switched on after the last deletion", async () => {
    const bucket = await makeBucket("plain");
    const { repository, older } = await backUpTwice(bucket.open());
    await removeBackup(repository, older);
    await bucket.keepVersions();
    const beforeBytes = await bucket.bytes("blocks/");
    // A prune begins by reading the store's clock.
    await storeNowMs(repository.objects);
    assert.notEqual(await repository.objects.usageOf("clock"), null);
    await pruned(repository);
    assert.ok((await bucket.bytes("blocks/")) <= beforeBytes - deadBytes);
  });

  test("two prunes leave a version of an object while versioning is suspended", async () => {
    const bucket = await makeBucket("plain");
    const [slow, quick] = [bucket.open(), bucket.open()];
    await slow.put("a", [Buffer.from("1")]);
    await bucket.keepVersions();
    await slow.put("a", [Buffer.from("2")]);
    await bucket.keepVersions("Suspended");
    await slow.put("clock", []);
    const overtake = async () => {
      await quick.put("a", [Buffer.from("3")]);
      await quick.versions.removeReplaced("a", async () => true);
      return true;
    };
    await slow.versions.removeReplaced("a", overtake);
    assert.notEqual(await slow.get("a"), null);
    await overtake();
    assert.equal((await bucket.listed("Version", "a")).length, 1);
  });

  test("a prune frees unused packs beneath delete markers", async () => {
    const bucket = await makeBucket("versioned");
    const { repository, older, newer, reopen, damage } = await backUpTwice(bucket.open());
    for (const name of [older, newer]) await removeBackup(repository, name);
    for (const name of await repository.namesIn("blocks/")) {
      await bucket.owner.call({ method: "DELETE", key: repository.objects.storedName(name) });
    }
    await pruned(await reopen(bucket.open()));
    assert.deepEqual([await bucket.bytes("blocks/"), damage], [0, []]);
  });
});
