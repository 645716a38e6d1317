import { StoreError } from "./backup-store.ts";
import { isObjectName } from "./object-name.ts";
import type { RepositoryAccess } from "./repository-access.ts";

/** The location of a repository in an S3-compatible store. */
export interface S3Place {
  /** As in "https://s3.example.org", without a path. */
  readonly origin: string;
  /** The path of the bucket, as in "/backup". Empty if the host name selects the bucket. */
  readonly bucketPath: string;
  readonly region: string;
  readonly bucket: string;
  /** The prefix of all keys: "" or "some/folder/". */
  readonly prefix: string;
}

const regionDefault = "us-east-1";
/** An endpoint whose host name begins with this selects virtual-hosted buckets. */
const bucketMark = "{bucket}.";

/** Parses the address and the endpoint, and throws if either is malformed. */
export function s3Place(
  access: Pick<RepositoryAccess, "address" | "endpoint" | "region">,
): S3Place {
  const { address, endpoint } = access;
  const [, bucket, folder = ""] = /^s3:\/\/([a-z0-9][a-z0-9.-]*)\/?(.*?)\/*$/.exec(address) ?? [];
  if (bucket === undefined || (folder !== "" && !isObjectName(folder))) {
    const text = `${JSON.stringify(address)} is not s3://BUCKET or s3://BUCKET/FOLDER`;
    throw new StoreError("wrong", text);
  }
  const region = access.region || regionDefault;
  // Amazon's certificate covers a bucket in the host name only if the bucket has no dot.
  const amazon = `https://${bucket.includes(".") ? "" : bucketMark}s3.${region}.amazonaws.com`;
  const pattern = endpoint || amazon;
  const url = urlOf(pattern.replace(bucketMark, `${bucket}.`));
  const path = url.pathname.replace(/\/+$/, "");
  const bucketPath = pattern.includes(bucketMark) ? path : `${path}/${bucket}`;
  return { origin: url.origin, bucketPath, region, bucket, prefix: folder && `${folder}/` };
}

function urlOf(endpoint: string): URL {
  const url = URL.parse(endpoint);
  const isHttp = url?.protocol === "https:" || url?.protocol === "http:";
  if (isHttp && url.username === "" && url.search === "") return url;
  const text = `the endpoint ${JSON.stringify(endpoint)} is not an address like`;
  throw new StoreError("wrong", `${text} https://s3.example.org or http://10.0.0.5:9000`);
}
