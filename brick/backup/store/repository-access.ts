/** All that is needed to use a repository. It holds secrets: never log or show it. */
export interface RepositoryAccess {
  /**
   * "/srv/backup", "s3://bucket/prefix", or "rooms:" followed by the name of the group of rooms.
   */
  readonly address: string;
  /** For S3: "https://s3.example.org"; "": Amazon's own. */
  readonly endpoint: string;
  readonly region: string;
  /** For S3; "" for a folder. */
  readonly accessKeyId: string;
  /** For rooms: their invitations, one a line, as `parseRoomGroup` reads them. */
  readonly secretAccessKey: string;
  /** "AGE-SECRET-KEY-1...", which opens all objects; "": they are not encrypted. */
  readonly identity: string;
}
