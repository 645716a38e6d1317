/** All that is needed to use a repository. It holds secrets: never log or show it. */
export interface RepositoryAccess {
  /** "/srv/backup", "s3://bucket/prefix", or "servers:NAME" for a group of backup servers. */
  readonly address: string;
  /** For S3: "https://s3.example.org", or "" for Amazon S3. It may have a path, and "{bucket}". */
  readonly endpoint: string;
  readonly region: string;
  /** The S3 access key id. Empty if the repository is a folder. */
  readonly accessKeyId: string;
  /**
   * The S3 secret key, with a second line for the session token of a temporary key. For backup
   * servers, it has their access tokens (see `parseServerGroup`).
   */
  readonly secretAccessKey: string;
  /** For S3: certificates, as PEM, that are trusted besides the system's. Usually empty. */
  readonly ca: string;
  /** The recovery key, "AGE-SECRET-KEY-1...", which authenticates everything in the repository. */
  readonly identity: string;
  /** Whether new objects are encrypted. This never comes from the store. */
  readonly isEncrypted: boolean;
  /** The cluster that uses the repository. Absent if a command reads it without one. */
  readonly clusterId?: string;
}
