import { z } from "zod";
import { deviceClasses } from "../../../brick/cluster/brick-reports.ts";
import { roles } from "../../../brick/cluster/records/accounts.ts";
import { chapAlgorithms } from "../../../brick/cluster/records/initiator-records.ts";
import { rebalanceModes } from "../../../brick/cluster/records/settings.ts";
import { codeNames } from "../../../brick/cluster/volume-codes.ts";
import { errorCharactersMax, workerStates } from "../../../brick/platform/workers.ts";
import { severities } from "../../state/events.ts";
import { type AdminFaultCode, statusOfFault } from "../api.ts";
import { backup } from "./backup-resources.ts";
import {
  about,
  brickNumber,
  bytes,
  count,
  labels,
  problems,
  progressFields,
  rate,
  time,
} from "./fields.ts";
import { mirrorRole } from "./mirror-resources.ts";
import { projectField } from "./project-resources.ts";
import { type Condition, conditionTexts } from "./volume-condition.ts";

/**
 * The API's replies, one schema for each resource. openapi.ts publishes them, and clients take
 * their types from here.
 */

const lun = z.int().min(0).max(255);

/** The I/O of one volume or of all volumes, averaged over the last seconds. */
export const traffic = z
  .object({
    readBytesPerSecond: rate,
    writeBytesPerSecond: rate,
    readsPerSecond: rate,
    writesPerSecond: rate,
    responseMs: about(rate.optional(), "mean response time; absent if there were no commands"),
  })
  .meta({ id: "Traffic" });
export type Traffic = z.infer<typeof traffic>;

const refusal = z.object({
  code: z.enum(Object.keys(statusOfFault) as AdminFaultCode[]),
  message: about(z.string(), "what was wrong, the value, and what would be right"),
  askAnother: about(z.literal(true).optional(), "nothing was changed; try another brick"),
  wrongValues: about(
    z.array(z.object({ field: z.string(), text: z.string() })).optional(),
    "the invalid fields, and what is wrong with each",
  ),
  switches: about(z.array(z.string()).optional(), "the boolean fields that the message advises"),
});

export const fault = z.object({ error: refusal }).meta({ id: "Fault" });

/** The result of a prune, verify or digest job. */
const jobResult = z.object({
  freedBytes: about(bytes.optional(), "prune: what it freed"),
  laterBytes: about(bytes.optional(), "prune: what a prune one day later can free"),
  readBytes: about(bytes.optional(), "verify: what it read"),
  damagedCount: about(count.optional(), "verify: how many backups are damaged"),
  damaged: about(z.array(backup).optional(), "verify: the first 100 of those"),
  digests: about(
    z.array(z.object({ volume: z.string(), digest: z.string() })).optional(),
    "digest: one for each volume of the snapshot",
  ),
});

const classSpace = z.object({
  deviceClass: about(z.enum(deviceClasses).optional(), "absent for bricks of unknown class"),
  capacityBytes: bytes,
  usedBytes: bytes,
  freeBytes: bytes,
});

/** A long-running task. Most start automatically; those that a caller starts have an id. */
export const job = z
  .object({
    id: about(z.string().optional(), "for GET /v1/jobs/{id}; absent if END started it"),
    kind: about(
      z.enum([
        ...(["repair", "drain", "rebalance", "erase", "replicate", "pin", "code"] as const),
        ...(["backup", "restore", "prune", "verify", "digest", "resync", "flatten"] as const),
      ]),
      "repair: missing copies are rebuilt; rebalance: data move to a new brick or another device class; erase: a host sanitizes a volume; replicate: a volume gets more copies; pin: a pinned copy catches up; code: cold data are coded, compressed or turned back into copies; resync: a mirror compares its sites; flatten: a long chain of clones is shortened",
    ),
    state: z.enum(["running", "done", "failed"]),
    what: about(z.string(), "a sentence for people"),
    brick: about(brickNumber.optional(), "the brick that it concerns"),
    volume: about(z.string().optional(), "the volume that it concerns"),
    startedAt: time.optional(),
    ...progressFields,
    damage: about(
      z
        .object({
          ranges: z.array(z.object({ offsetBytes: bytes, lengthBytes: bytes })),
          restRestored: about(z.boolean(), "everything else has been restored"),
        })
        .optional(),
      "where the backup of a restore is damaged, until that loss is accepted",
    ),
    result: about(jobResult.optional(), "present once it is done"),
    error: about(refusal.optional(), "why it failed"),
  })
  .meta({ id: "Job" });
export type Job = z.infer<typeof job>;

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
      z.array(z.object({ code: z.string(), what: z.string() })),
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
    internal: about(z.boolean(), "it concerns only END's internals"),
  })
  .meta({ id: "Event" });
export type Event = z.infer<typeof event>;

const brickStatus = about(
  z.enum(["joining", "up", "down", "draining", "failed", "removed"]),
  "failed: it counts as lost for good",
);

const lastChoice = about(z.literal(true).optional(), "hosts should rather log in at one on flash");

/** What the users of a project learn of a brick. */
export const portal = z.object({
  number: brickNumber,
  status: brickStatus,
  reachable: z.boolean(),
  portalAddress: about(z.string(), "where hosts log in"),
  lastChoice,
  apiAddress: about(z.string(), "where it serves this API and the dashboard"),
});

export const overview = z
  .object({
    clusterId: z.string(),
    brick: about(brickNumber, "the brick that answers"),
    removed: about(z.literal(true).optional(), "that brick has left, so all else is out of date"),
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
      hiddenBytes: about(bytes, "the part of the garbage that lies in partly overwritten chunks"),
      reserveBytes: about(z.int(), "set aside for garbage collection and repair"),
      forecast: about(
        z.object({ growthBytesPerDay: bytes, fullInDays: count }).optional(),
        "absent in the first week, and without steady growth",
      ),
      writtenBytes: about(bytes, "written by volumes, before copies and deduplication"),
      classes: about(
        z.array(classSpace).optional(),
        "by device class; absent if there is only one",
      ),
    }),
    traffic,
    failuresMax: about(count, "how many bricks may be down at a time before the cluster stops"),
    counts: z.object({ volumes: count, bricks: count, hosts: count }),
    rebalance: about(z.enum(rebalanceModes), "when data moves to new bricks"),
    balanceVolumes: about(z.boolean(), "volumes follow their hosts, and spread over the bricks"),
    discoveryUser: about(z.string().optional(), "CHAP user of every discovery session, if set"),
    portals: about(z.array(portal).optional(), "for a project, in place of the bricks"),
    jobs: z.array(job),
    events: about(z.array(event), "the newest ones that are not internal, newest first"),
  })
  .meta({ id: "Overview" });
export type Overview = z.infer<typeof overview>;

const coding = z.object({
  counted: about(z.boolean(), "false while END is counting: the figures are then too small"),
  dataBytes: about(bytes, "its data, with snapshots and the origins of a clone"),
  codedBytes: about(bytes, "the part that is in fragments of its code"),
  waitingBytes: about(bytes, "the part that is still to be converted"),
  dueBytes: about(bytes, "the part of waitingBytes that is cold"),
  storedBytes: about(bytes, "what all copies and fragments of dataBytes take"),
  ...progressFields,
});

export const protection = z
  .object({
    copies: about(count, "copies of new data and of the address map"),
    code: about(z.enum(codeNames).optional(), "absent: plain copies"),
    cost: about(rate, "bytes on the bricks for each cold byte"),
    bricksMin: count,
    survivesBricks: about(count, "how many bricks may be lost at once"),
    survivesDomains: about(count, "how many whole machines or racks may be lost instead"),
    fitsBytes: about(bytes, "the cold data that fit into the free space of the running bricks"),
    availableBytes: about(
      bytes,
      "the part of fitsBytes that the caller's quotas leave for a new volume",
    ),
    availability: about(rate, "the probability that enough bricks of a chunk are up"),
    obstacle: about(z.string().optional(), "why this cluster cannot carry it"),
    warning: z.string().optional(),
  })
  .meta({ id: "Protection" });
export type Protection = z.infer<typeof protection>;

const grantTerms = {
  lun: lun.optional(),
  exclusive: about(z.literal(true).optional(), "no other host can be allowed"),
  readOnly: z.literal(true).optional(),
  ownSecret: about(z.literal(true).optional(), "the grant has a CHAP secret of its own"),
  note: z.string().optional(),
};

export const volume = z
  .object({
    name: z.string(),
    formerName: about(z.string().optional(), "its name before it was last renamed"),
    project: projectField,
    uuid: z.string(),
    labels,
    claim: about(z.string().optional(), "NAMESPACE/CLAIM in Kubernetes, from its labels"),
    guest: about(z.string().optional(), 'its guest in Proxmox VE, as "100" or "100 (web)"'),
    condition: about(z.enum(Object.keys(conditionTexts) as Condition[]), "the worst that applies"),
    target: about(z.string(), "iSCSI name of its target"),
    wwn: about(z.string(), "worldwide name: Linux has the disk at /dev/disk/by-id/wwn-…"),
    sizeBytes: bytes,
    usedBytes: about(bytes, "written by hosts, each byte counted once"),
    usedKnown: about(
      z.boolean(),
      "false while its data is being counted, as after a start: usedBytes is then an estimate",
    ),
    freeBytes: about(bytes, "what can still be written, by its size, free space and quota"),
    copies: about(count, "how many copies of its data are configured"),
    copiesMade: about(
      count,
      "how many copies all its data has; below `copies` while more are made",
    ),
    code: about(z.enum(codeNames).optional(), "the erasure code k+m for its cold data, if any"),
    compress: about(z.literal(true).optional(), "its cold data are compressed"),
    deviceClass: about(z.enum(deviceClasses).optional(), "the class that its data prefer, if any"),
    placement: about(
      z
        .object({
          space: about(z.enum(["open", "full", "absent"]), "whether that class takes new data"),
          moving: about(z.boolean(), "existing copies are being moved to it"),
          counted: about(z.boolean(), "false while END is counting: otherBytes is then too small"),
          otherBytes: about(bytes, "copies on other disks; not counted if all are of one class"),
        })
        .optional(),
      "how its data lie with respect to its device class",
    ),
    coding: about(coding.optional(), "absent if all its data are, and stay, in plain copies"),
    pin: about(
      z
        .object({
          brick: brickNumber,
          complete: about(z.boolean(), "the volume can be recovered from that brick's disk alone"),
          ...progressFields,
        })
        .optional(),
      "its pinned copy: a full copy on one brick",
    ),
    limits: about(
      z.object({ iops: count.optional(), bytesPerSecond: bytes.optional() }).optional(),
      "its own limits on IOPS and bandwidth, if any",
    ),
    mirror: about(
      z.object({ name: z.string(), role: mirrorRole }).optional(),
      "its mirror, if any",
    ),
    encrypted: z.boolean(),
    readOnly: z.boolean(),
    source: about(
      z
        .object({
          volume: z.string().optional(),
          snapshot: z.string().optional(),
          backup: about(z.string().optional(), "its digest, until the restore is complete"),
        })
        .optional(),
      "what it was cloned or restored from, as far as that still exists",
    ),
    servedBy: about(
      brickNumber.optional(),
      "its gateway, which may stay after the last host has left",
    ),
    access: about(
      z.enum(["everyone", "loopback", "named", "nobody"]),
      "everyone: without authentication; loopback: root and the brick's user, at portals on loopback",
    ),
    allowed: about(
      z.array(z.object({ host: z.string(), ...grantTerms })),
      "hosts that are allowed to use it, and their LUN in the common target",
    ),
    accessVersion: about(count, "it rises whenever a host is allowed or denied"),
    connected: about(
      z.array(z.object({ host: z.string(), alias: z.string().optional(), brick: brickNumber })),
      "hosts that are logged in now, and at which brick's portal",
    ),
    traffic,
    problems,
  })
  .meta({ id: "Volume" });
export type Volume = z.infer<typeof volume>;

export const deletedVolume = z
  .object({
    name: z.string(),
    project: projectField,
    uuid: z.string(),
    labels,
    sizeBytes: bytes,
    usedBytes: bytes,
    copies: count,
    deletedAt: time,
    restorableUntil: time,
    keepSnapshots: about(z.literal(true).optional(), "its snapshots stay when it is destroyed"),
    problems,
  })
  .meta({ id: "DeletedVolume" });
export type DeletedVolume = z.infer<typeof deletedVolume>;

const chunks = z.object({
  count,
  bytes: about(bytes, "garbage included"),
  overheadBytes: about(bytes, "in headers"),
  dedupHits: about(count, "chunks that were not stored again"),
  dedupBytes: bytes,
});

export const brick = z
  .object({
    number: brickNumber,
    uuid: z.string(),
    status: brickStatus,
    reachable: z.boolean(),
    voter: about(z.boolean(), "it counts for the quorum"),
    leader: z.boolean(),
    boot: about(count, "how often it has started"),
    full: about(z.boolean(), "it takes no new data"),
    spare: about(
      z.boolean(),
      "it stays empty until a brick is rebuilt, or writes need a second copy",
    ),
    witness: about(z.boolean(), "it only votes: a spare that is never used"),
    rebalancing: about(z.boolean(), "data moves to it, because it is emptier than the others"),
    condition: about(
      z.enum(["disk_hung", "disk_slow", "network_faulty", "stopping", "stopped"]).optional(),
      "its disk or its network is sick, or it was told to stop",
    ),
    bypassed: about(z.literal(true).optional(), "it is up, but writes go on without it"),
    deviceClass: about(z.enum(deviceClasses).optional(), "absent if it is unknown"),
    servedVolumes: about(count, "how many volumes it serves"),
    capacityBytes: bytes,
    usedBytes: bytes,
    job: about(job.optional(), "the progress of its drain or rebalancing"),
    memoryBytes: about(bytes.optional(), "resident memory of its process"),
    memoryBytesMax: bytes.optional(),
    build: z.string().optional(),
    installedBuild: about(z.string().optional(), "the build of its machine's Debian package"),
    level: about(count.optional(), "the newest feature level that its build supports"),
    shards: z.object({ led: count, replicas: count, candidates: count }).optional(),
    chunks: chunks.optional(),
    machine: about(z.string().optional(), "the machine that it runs on"),
    domain: about(z.string().optional(), "its failure domain, if that is not its machine: a rack"),
    portalAddress: about(z.string().optional(), "where hosts log in; a witness has no portal"),
    lastChoice,
    apiAddress: about(z.string(), "where it serves this API and the dashboard"),
    peerAddress: about(z.string(), "where other bricks reach it"),
    problems,
  })
  .meta({ id: "Brick" });
export type Brick = z.infer<typeof brick>;

export const host = z
  .object({
    name: about(z.string(), "its iSCSI name"),
    project: projectField,
    alias: about(z.string().optional(), "what it calls itself when it logs in"),
    chapUser: about(
      z.string().optional(),
      "absent: it has no credentials, or only those of its grants",
    ),
    weakest: about(z.enum(chapAlgorithms).optional(), "the weakest hash that is accepted"),
    mutualUser: about(z.string().optional(), "the target's user for mutual CHAP"),
    volumes: z.array(z.object({ name: z.string(), ...grantTerms })),
    connected: about(
      z.array(z.object({ volume: z.string(), brick: brickNumber })),
      "volumes that it uses now, and at which brick's portal",
    ),
  })
  .meta({ id: "Host" });
export type Host = z.infer<typeof host>;

/** One background worker of a brick. It knows nothing from before the brick's last start. */
export const workerReport = z.object({
  name: z.string(),
  state: about(z.enum(workerStates), "failing: no progress since an error in the last 10 minutes"),
  busySeconds: about(count.optional(), "how long it has worked without a pause"),
  progressAgeSeconds: about(count.optional(), "the time since it last got something done"),
  lastError: z
    .object({ message: z.string().max(errorCharactersMax), ageSeconds: count })
    .optional(),
});

export const status = overview
  .extend({
    version: about(count, "the version of the cluster state"),
    leader: brickNumber.optional(),
    level: about(count, "the feature level that every brick supports, and the cluster uses"),
    commonTarget: about(z.string(), "the target in which hosts see several volumes as LUNs"),
    shards: about(
      z.object({ total: count, healthy: count, degraded: count, unavailable: count }),
      "parts of the address map: fully replicated, under-replicated, and without a replica",
    ),
    gc: about(
      z.object({ epoch: count, marked: count }),
      "garbage collection: its epoch, and the last one that every shard has marked",
    ),
    chunks,
    bricks: z.array(brick),
    volumes: z.array(volume),
    deletedVolumes: z.array(deletedVolume),
    workers: about(
      z.array(workerReport.extend({ brick: brickNumber })),
      "the background workers of the bricks that answer",
    ),
  })
  .meta({ id: "Status" });
export type Status = z.infer<typeof status>;

/** The first event of GET /v1/live. Each later event is a JSON merge patch to it. */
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
  .object({
    name: z.string(),
    role: z.enum(roles),
    project: projectField,
    createdAt: time,
    invitedBy: about(z.string().optional(), "who made the login link; absent: the command line"),
  })
  .meta({ id: "User" });
export type User = z.infer<typeof user>;

export const session = z
  .object({
    user: about(z.string().optional(), "absent for an API token and for the command line"),
    role: z.enum(roles),
    project: projectField,
    passwordless: about(z.literal(true).optional(), "the user has not chosen a password"),
  })
  .meta({ id: "Session" });
export type Session = z.infer<typeof session>;

const madeBy = about(z.string().optional(), "it ends with this account; absent: the command line");

export const credential = z
  .object({
    id: z.string(),
    kind: z.enum([
      "API token",
      "login link",
      "join token",
      "site token",
      "attach token",
      "session",
    ]),
    name: about(
      z.string().optional(),
      "the API token's name, or the user or volume that it is for",
    ),
    role: about(z.enum(roles).optional(), "what its holder can do; an attach token has none"),
    project: projectField,
    madeBy,
    from: about(z.string().optional(), "the address from which a session's user signed in"),
    validUntil: time.optional(),
  })
  .meta({ id: "Credential" });
export type Credential = z.infer<typeof credential>;

export const revocation = z.object({
  revoked: about(z.array(z.string()), "the API tokens, login links and join tokens that ended"),
});

export const apiToken = z
  .object({
    name: z.string(),
    role: z.enum(roles),
    project: projectField,
    createdAt: time,
    madeBy,
    validUntil: time.optional(),
  })
  .meta({ id: "ApiToken" });
export type ApiToken = z.infer<typeof apiToken>;

export const certificate = z
  .object({
    names: about(z.array(z.string()), "host names and addresses that it is for"),
    validUntil: time,
    fingerprint: about(z.string(), "SHA-256, as browsers show it"),
    selfSigned: about(z.boolean(), "browsers warn about it until you tell them to trust it"),
    pem: about(z.string(), "what programs should trust, as PEM text without a key"),
    problems,
  })
  .meta({ id: "Certificate" });
export type Certificate = z.infer<typeof certificate>;
