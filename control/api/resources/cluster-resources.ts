import { z } from "zod";
import { roles } from "../../../brick/cluster/accounts.ts";
import { rebalanceModes } from "../../../brick/cluster/cluster-state.ts";
import { chapAlgorithms } from "../../../brick/cluster/initiator-records.ts";
import { severities } from "../../state/events.ts";

/**
 * What the HTTP API answers, one schema for each thing. openapi.ts makes the public description
 * from them, and the dashboard takes its types from here.
 *
 * Names end in their unit. Times are UTC text. What does not exist or is not known is absent, never
 * null, so that a change can be sent as a JSON merge patch (RFC 7396).
 */

const time = z.iso.datetime();
const bytes = z.int().min(0);
const count = z.int().min(0);
const rate = z.number().min(0);
export const brickNumber = z.int().min(1).max(65_535);
const lun = z.int().min(0).max(255);

const about = <Schema extends z.ZodType>(schema: Schema, description: string) =>
  schema.meta({ description });

/** What hosts do with a volume, or with all of them: the mean of the last seconds. */
export const traffic = z
  .object({
    readBytesPerSecond: rate,
    writeBytesPerSecond: rate,
    readsPerSecond: rate,
    writesPerSecond: rate,
    responseMs: about(rate.optional(), "mean time until an answer; absent without commands"),
  })
  .meta({ id: "Traffic" });
export type Traffic = z.infer<typeof traffic>;

/** One list for each line of a chart, oldest first; the last value was measured up to `until`. */
export const history = z
  .object({
    until: time,
    everySeconds: count,
    readBytesPerSecond: z.array(rate),
    writeBytesPerSecond: z.array(rate),
    responseMs: about(z.array(rate), "0 where there were no commands"),
  })
  .meta({ id: "History" });
export type History = z.infer<typeof history>;

/** A long job. */
export const task = z
  .object({
    kind: about(
      z.enum(["repair", "drain", "fill", "erase", "protect", "pin", "backup", "restore"]),
      "repair: missing copies are made again; erase: a host has a volume sanitized; protect: a volume gets more copies; pinned brick: a volume's pinned brick gets what it lacks",
    ),
    what: about(z.string(), "a sentence for people"),
    brick: brickNumber.optional(),
    volume: about(z.string().optional(), "the volume that it is about, if it is one"),
    doneBytes: bytes.optional(),
    totalBytes: bytes.optional(),
    bytesPerSecond: rate.optional(),
    leftSeconds: rate.optional(),
    waitsFor: about(z.string().optional(), "why it stands still, and what would help"),
  })
  .meta({ id: "Task" });
export type Task = z.infer<typeof task>;

export const problem = z
  .object({
    code: about(z.string(), "for programs, as brick_down"),
    severity: z.enum(severities),
    subject: about(z.string(), 'what it concerns, as "brick 2" or "cluster"'),
    what: z.string(),
    since: time.optional(),
    doing: about(z.string(), "what END does about it"),
    advice: about(z.string(), "what the operator should do"),
    effects: about(
      z.array(z.object({ code: z.string(), what: z.string() })).optional(),
      "what else is wrong because of it",
    ),
  })
  .meta({ id: "Problem" });
export type Problem = z.infer<typeof problem>;

export const event = z
  .object({
    sequence: about(count, "larger is newer"),
    at: time.optional(),
    severity: z.enum(severities),
    kind: about(z.string(), "for programs, as volume_created"),
    subject: z.string(),
    text: z.string(),
    count: about(count, "how many similar events it stands for"),
    by: about(z.string().optional(), "who did it, and from where"),
    internal: about(z.boolean(), "it concerns END's inner workings alone"),
  })
  .meta({ id: "Event" });
export type Event = z.infer<typeof event>;

export const overview = z
  .object({
    clusterId: z.string(),
    brick: about(brickNumber, "the brick that answers"),
    build: z.string(),
    health: z.object({
      state: about(z.enum(["ok", "warning", "critical"]), "ok: nothing needs the operator"),
      headline: z.string(),
      detail: z.string(),
      dataIsSafe: about(z.boolean(), "all data is known to have a good copy on a running brick"),
      problems: about(z.array(problem), "the worst first; one cause is one problem"),
    }),
    space: z.object({
      capacityBytes: bytes,
      usedBytes: bytes,
      freeBytes: bytes,
      writableBytes: about(bytes, "what can still be written, with the usual number of copies"),
      copies: about(count, "the usual number of copies"),
      reclaimableBytes: about(bytes, "garbage; it counts as free, and makes way for new data"),
    }),
    traffic,
    failuresMax: about(count, "how many bricks may be away at a time before the cluster stops"),
    counts: z.object({ volumes: count, bricks: count, hosts: count }),
    rebalance: about(z.enum(rebalanceModes), "when data moves to new bricks"),
    discoveryUser: about(z.string().optional(), "CHAP user of every discovery session, if set"),
    tasks: z.array(task),
    events: about(z.array(event), "the newest ones that are not internal, newest first"),
  })
  .meta({ id: "Overview" });
export type Overview = z.infer<typeof overview>;

export const volume = z
  .object({
    name: z.string(),
    formerName: about(z.string().optional(), "its name before it was last renamed"),
    uuid: z.string(),
    target: about(z.string(), "iSCSI name of its target"),
    wwn: about(z.string(), "worldwide name: Linux has the disk at /dev/disk/by-id/wwn-…"),
    sizeBytes: bytes,
    usedBytes: about(bytes, "written by hosts, each byte counted once"),
    usedKnown: about(
      z.boolean(),
      "false: what it has is still being counted, as after a start, and these bytes are a guess",
    ),
    freeBytes: about(bytes, "what can still be written, by its size and the bricks' free space"),
    copies: about(count, "how many bricks are to have a copy of its data"),
    copiesMade: about(count, "as many copies do all its data have; fewer while more are made"),
    pin: about(
      z
        .object({
          brick: brickNumber,
          complete: about(z.boolean(), "that brick's disk alone would give everything back"),
          doneBytes: bytes.optional(),
          totalBytes: bytes.optional(),
          waitsFor: about(z.string().optional(), "why it stays incomplete, and what would help"),
        })
        .optional(),
      "the brick that keeps a full copy; absent: none does",
    ),
    encrypted: z.boolean(),
    servedBy: about(brickNumber.optional(), "absent while no host uses it"),
    access: about(
      z.enum(["everyone", "loopback", "named", "nobody"]),
      "everyone: without proof; loopback: every host at portals on loopback addresses",
    ),
    allowed: about(
      z.array(z.object({ host: z.string(), lun: lun.optional() })),
      "hosts named for it, and their LUN in the common target",
    ),
    connected: about(
      z.array(z.object({ host: z.string(), alias: z.string().optional(), brick: brickNumber })),
      "hosts that are logged in now, and at which brick's portal",
    ),
    traffic,
  })
  .meta({ id: "Volume" });
export type Volume = z.infer<typeof volume>;

export const deletedVolume = z
  .object({
    name: z.string(),
    uuid: z.string(),
    sizeBytes: bytes,
    usedBytes: bytes,
    copies: count,
    deletedAt: time,
    restorableUntil: time,
  })
  .meta({ id: "DeletedVolume" });
export type DeletedVolume = z.infer<typeof deletedVolume>;

export const brick = z
  .object({
    number: brickNumber,
    status: about(
      z.enum(["joining", "up", "down", "draining", "failed", "removed"]),
      "failed: it counts as lost for good",
    ),
    reachable: z.boolean(),
    full: about(z.boolean(), "it takes no new data"),
    spare: about(z.boolean(), "it stays empty until another brick is lost"),
    filling: about(z.boolean(), "data moves to it, because it is new"),
    capacityBytes: bytes,
    usedBytes: bytes,
    task: about(task.optional(), "how far draining or filling is"),
    memoryBytes: about(bytes.optional(), "what its process takes"),
    memoryBytesMax: bytes.optional(),
    build: z.string().optional(),
    machine: about(z.string().optional(), "the machine that it runs on"),
    domain: about(z.string().optional(), "its failure domain, if that is not its machine: a rack"),
    portalAddress: about(z.string(), "where hosts log in"),
    apiAddress: about(z.string(), "where it serves this API and the dashboard"),
    peerAddress: about(z.string(), "where other bricks reach it"),
  })
  .meta({ id: "Brick" });
export type Brick = z.infer<typeof brick>;

export const host = z
  .object({
    name: about(z.string(), "its iSCSI name"),
    alias: about(z.string().optional(), "what it calls itself when it logs in"),
    chapUser: about(z.string().optional(), "absent: it is known by its name alone"),
    weakest: about(z.enum(chapAlgorithms).optional(), "the weakest hash that is accepted"),
    mutualUser: about(z.string().optional(), "CHAP user by which the target proves itself"),
    volumes: z.array(z.object({ name: z.string(), lun: lun.optional() })),
    connected: about(
      z.array(z.object({ volume: z.string(), brick: brickNumber })),
      "volumes that it uses now, and at which brick's portal",
    ),
  })
  .meta({ id: "Host" });
export type Host = z.infer<typeof host>;

/** The first data of GET /v1/live; each later one is a JSON merge patch of it. */
export const live = z
  .object({
    at: time,
    overview,
    bricks: about(z.record(z.string(), brick), "by number"),
    volumes: about(z.record(z.string(), volume), "by name"),
  })
  .meta({ id: "Live" });
export type Live = z.infer<typeof live>;

export const user = z
  .object({ name: z.string(), role: z.enum(roles), createdAt: time })
  .meta({ id: "User" });
export type User = z.infer<typeof user>;

export const session = z
  .object({
    user: about(z.string().optional(), "absent: loopback, while the cluster has no users"),
    role: z.enum(roles),
  })
  .meta({ id: "Session" });
export type Session = z.infer<typeof session>;

export const apiToken = z
  .object({ name: z.string(), role: z.enum(roles), createdAt: time, validUntil: time.optional() })
  .meta({ id: "ApiToken" });
export type ApiToken = z.infer<typeof apiToken>;

export const certificate = z
  .object({
    names: about(z.array(z.string()), "host names and addresses that it is for"),
    validUntil: time,
    fingerprint: about(z.string(), "SHA-256, as browsers show it"),
    selfSigned: about(z.boolean(), "browsers warn of it until you tell them to trust it"),
    pem: about(z.string(), "the certificate as PEM text, without its key"),
  })
  .meta({ id: "Certificate" });
export type Certificate = z.infer<typeof certificate>;

export const faultCodes = [
  "invalid",
  "sign_in",
  "forbidden",
  "not_found",
  "exists",
  "conflict",
  "too_large",
  "too_many",
  "no_space",
  "unavailable",
  "failed",
] as const;

export const fault = z
  .object({
    error: z.object({
      code: z.enum(faultCodes),
      message: about(z.string(), "what was wrong, the value, and what would be right"),
    }),
  })
  .meta({ id: "Fault" });
export type Fault = z.infer<typeof fault>;
export type FaultCode = Fault["error"]["code"];

/** A page of a list. `next` goes into ?after= for the next page; absent: this was the last. */
export function listOf<Item extends z.ZodType>(item: Item) {
  return z.object({ items: z.array(item), next: z.string().optional() });
}
