/** Where the cluster sends its notifications, and what each receiver has been told. */

export const receiverKinds = ["json", "slack", "ntfy", "mail", "heartbeat"] as const;
export const mailTlsModes = ["starttls", "implicit", "off"] as const;

export interface MailSettings {
  /** HOST:PORT. */
  readonly server: string;
  readonly tls: (typeof mailTlsModes)[number];
  readonly from: string;
  readonly to: readonly string[];
  /** Absent if the server needs no login. */
  readonly user?: string | undefined;
  /** The name in EHLO. Absent: that of the machine that sends. */
  readonly helo?: string | undefined;
}

export interface ReceiverSettings {
  /** 32 hex digits. A receiver that is removed and added again gets another id. */
  readonly id: string;
  readonly name: string;
  /** The first three kinds are formats of webhooks. */
  readonly kind: (typeof receiverKinds)[number];
  /** How long a problem must last before it is announced. */
  readonly afterMs: number;
  /** The URL, or the password for mail, sealed with the cluster secret. */
  readonly sealed: string;
  readonly mail?: MailSettings | undefined;
  /** PEM certificates that are trusted instead of the public authorities. */
  readonly ca?: string | undefined;
}

/** A problem that a receiver was told of. Its code and subject identify it. */
export interface Announcement {
  readonly code: string;
  readonly subject: string;
  readonly severity: "warning" | "critical";
  readonly what: string;
}

export interface ReceiverRecord extends ReceiverSettings {
  /** How many messages were delivered. */
  readonly sentCount: number;
  /** The problems whose end the receiver has yet to be told. */
  readonly announced: readonly Announcement[];
  /** Present while deliveries keep failing. `sinceMs` is wall-clock time. */
  readonly failure?: { readonly sinceMs: number; readonly why: string };
}
