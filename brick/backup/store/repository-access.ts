/** All that is needed to use a repository. It holds secrets: never log or show it. */
export interface RepositoryAccess {
  /** "/srv/backup", "s3://bucket/prefix", or "servers:NAME" for a group of backup servers. */
  readonly address: string;
  /** For S3: "https://s3.example.org", or "" for Amazon S3. */
  readonly endpoint: string;
  readonly region: string;
  /** The S3 access key id. Empty if the repository is a folder. */
  readonly accessKeyId: string;
  /** The S3 secret key or, for backup servers, their access tokens (see `parseServerGroup`). */
  readonly secretAccessKey: string;
  /** The decryption key, "AGE-SECRET-KEY-1...". Empty if the repository is not encrypted. */
  readonly identity: string;
}
