import { after, before, describe } from "node:test";
import { s3Place } from "../../brick/backup/store/s3-address.ts";
import { S3Client, type S3Credentials } from "../../brick/backup/store/s3-client-io.ts";
import { S3Store } from "../../brick/backup/store/s3-store.ts";
import { examineStore, realTime } from "../../brick/backup/store/testing/store-suite.ts";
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
  });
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
