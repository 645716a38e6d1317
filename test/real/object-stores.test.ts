import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { s3Place } from "../../brick/backup/store/s3-address.ts";
import { S3Client, type S3Credentials } from "../../brick/backup/store/s3-client-io.ts";
import { S3Store } from "../../brick/backup/store/s3-store.ts";
import { examineStore, realTime } from "../../brick/backup/store/testing/store-suite.ts";
import { element } from "../../brick/backup/store/xml-text.ts";
import {
  type RunningStore,
  startGarage,
  startMinio,
  startSeaweed,
  storeKey,
  untilDone,
} from "../harness/object-stores-io.ts";

/** Runs the test suite of backup stores against real S3-compatible servers. */

function clientFor(store: RunningStore, bucket: string, credentials: S3Credentials = storeKey) {
  const place = s3Place({ address: `s3://${bucket}/some/folder`, ...store });
  return new S3Client(place, credentials);
}

function examineReal(name: string, startStore: () => Promise<RunningStore>, buckets: Buckets) {
  describe(name, () => {
    let store: RunningStore;
    before(async () => {
      store = await startStore();
      for (const [bucket, { make }] of Object.entries(buckets)) {
        if (make === undefined) continue;
        const client = clientFor(store, bucket);
        await untilDone(() => client.call({ method: "PUT", key: "", headers: make }));
      }
    });
    after(() => store.close());
    for (const [bucket, { locks }] of Object.entries(buckets)) {
      examineStore(`${name}, bucket ${bucket}`, { locks }, async () => ({
        store: new S3Store(clientFor(store, bucket), 3),
        ...realTime,
        close: async () => {},
      }));
    }
    if ("locked" in buckets) examineReplacing(() => store);
  });
}

/** What happens to a bucket: a put of one object, or a new status of its versioning. */
const histories = [
  "Enabled put put",
  "put Enabled put",
  "Enabled put Suspended put",
  "put Enabled put Suspended put",
  "Enabled put Suspended put Enabled put",
];

/** Stores differ in how they list the version "null", which a put makes without versioning. */
function examineReplacing(running: () => RunningStore) {
  for (const [nth, history] of histories.entries()) {
    test(`only the current version is left after: ${history}`, async () => {
      const client = clientFor(running(), `history${nth}`);
      const store = new S3Store(client);
      await client.call({ method: "PUT", key: "" });
      const steps = history.split(" ");
      for (const [at, step] of steps.entries()) {
        const body = [Buffer.from(element("VersioningConfiguration", element("Status", step)))];
        if (step === "put") await store.put("a", [Buffer.from([at])]);
        else await client.call({ method: "PUT", key: "", query: { versioning: "" }, body });
      }
      await store.versions.removeReplaced("a", async (read) => (await read()) !== null);
      assert.equal((await store.versions.usageOf("a"))?.sizeBytes, 1);
      assert.deepEqual((await store.get("a"))?.bytes, Buffer.from([steps.length - 1]));
    });
  }
}

type Buckets = Readonly<
  Record<
    string,
    {
      readonly locks: "hides" | "unsupported";
      /** Headers of the request that creates the bucket. Absent if the bucket exists already. */
      readonly make?: Readonly<Record<string, string>>;
    }
  >
>;

examineReal("SeaweedFS", startSeaweed, {
  plain: { locks: "unsupported", make: {} },
  locked: { locks: "hides", make: { "x-amz-bucket-object-lock-enabled": "true" } },
});
examineReal("MinIO", startMinio, {
  plain: { locks: "unsupported", make: {} },
  locked: { locks: "hides", make: { "x-amz-bucket-object-lock-enabled": "true" } },
});
examineReal("Garage", startGarage, { plain: { locks: "unsupported" } });
