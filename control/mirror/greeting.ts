import { z } from "zod";
import { type ClusterState, volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import type { Labels } from "../../brick/cluster/records/labels.ts";
import type { MirrorMember, MirrorRecord } from "../../brick/cluster/records/mirrors.ts";
import { parseVersioned, unreadableText, withVersion } from "../../brick/format-versions.ts";
import { mirrorBufferBytesMin } from "../../brick/memory/memory-budget.ts";
import { MirrorFault, MirrorSession, sessionMessage } from "../../brick/mirror/mirror-session.ts";
import { printable } from "../../brick/printable.ts";
import type { PairedConnection } from "../site/sites.ts";
import { counter, id128 } from "../state/command-row.ts";
import {
  byteRanges,
  claimedTerm,
  mirrorName,
  mirrorSettings,
  sessionId,
} from "../state/mirrors/mirror-schema.ts";
import { expulsionNotice } from "../state/mirrors/site-commands.ts";
import { snapshotVolumesMax } from "../state/snapshots/snapshot-schema.ts";
import {
  address,
  labelKey,
  labelSet,
  projectName,
  volumeName,
  wrongCopies,
  wrongVolumeSize,
} from "../state/values.ts";
import { type MirrorDeps, traitsOf } from "./served-mirror.ts";

/** The first request on each connection between two sites' mirrors, and its answer, as JSON. */

const hex = (bytes: number) => z.string().regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`));

/** The most ranges of one volume that a secondary asks for. */
export const wantedRangesMax = 256;
const reason = z.string().transform((text) => printable(text.slice(0, 1000)));

const description = z.object({
  id: id128,
  name: mirrorName,
  settings: mirrorSettings,
  volumes: z
    .array(
      z.object({
        /** `MirrorMember.id`. */
        id: id128,
        isRemoteSync: z.boolean(),
        name: volumeName,
        sizeBytes: counter.refine((bytes) => wrongVolumeSize(bytes) === null),
        copies: counter.refine((copies) => wrongCopies(copies) === null),
        dataFragments: z.literal([2, 4]).optional(),
        compress: z.literal(true).optional(),
        isEncrypted: z.boolean(),
        project: projectName.optional(),
        /** The values are in base64: JSON's escapes could make the greeting too long. */
        labels: z.record(labelKey, z.string()).optional(),
        hasLosses: z.boolean().optional(),
      }),
    )
    .min(1)
    .max(snapshotVolumesMax)
    .refine((volumes) => new Set(volumes.map(({ id }) => id)).size === volumes.length),
});
export type Description = z.infer<typeof description>;

export const greeting = z.discriminatedUnion("ask", [
  /** Begins a session. */
  description.extend({
    ask: z.literal("follow"),
    term: claimedTerm,
    isServing: z.boolean(),
    /** The resync is urgent, and must not rest as background work does. */
    isAwaited: z.boolean().optional(),
    /** As in the primary's `MirrorRecord`. */
    mayHaveReverted: z.boolean().optional(),
    session: sessionId,
    /** The ids of `MirrorRecord.lostMembers`. */
    lost: z.array(id128).max(snapshotVolumesMax).optional(),
    /** The key and the tag of the session's UDP packets, if the mode has FEC. */
    fec: z.object({ key: hex(32), tag: hex(8) }).nullable(),
  }),
  /** Asks whether a session would be accepted, with this much new data to store. */
  description.extend({ ask: z.literal("check"), newBytes: counter }),
  /**
   * Asks for the role alone, for what is in the way of a failover, for a planned failover, or that
   * the secondary delete its record.
   */
  z.object({
    ask: z.enum(["role", "obstacles", "handOver", "release"]),
    id: id128,
    term: claimedTerm,
    /** With `handOver`: even if hosts are logged in. */
    mayDisconnect: z.boolean().optional(),
  }),
]);
export type Greeting = z.infer<typeof greeting>;
export type Follow = Extract<Greeting, { ask: "follow" }>;

export const answer = z.object({
  /** Null if the site has no such mirror. */
  role: z.enum(["primary", "secondary", "fenced"]).nullable(),
  term: claimedTerm,
  mayTakeOver: z.boolean(),
  /** The site is carrying out a failover, as either of its ends. */
  isFailingOver: z.boolean(),
  /** For `obstacles`: why the primary's sessions fail. */
  fault: reason.optional(),
  /** For `obstacles` and a refused `handOver`: which hosts use the primary's volumes. */
  use: z.object({ text: reason, isCertain: z.boolean() }).optional(),
  /** The site port of the brick that serves the mirror, if that is another one. */
  redirect: address.optional(),
  /** Present if the session has begun. The volumes are in the greeting's order. */
  welcome: z
    .object({
      windowBytes: counter.min(mirrorBufferBytesMin),
      volumes: z.array(
        z.object({
          hasBookmark: z.boolean(),
          isCopied: z.boolean(),
          name: volumeName,
          wanted: byteRanges(wantedRangesMax),
        }),
      ),
    })
    .optional(),
});
export type Answer = z.infer<typeof answer>;
export type Welcome = NonNullable<Answer["welcome"]>;

/** A mirror's record, or the command that will make it. */
type Described = Pick<MirrorRecord, "id" | "name" | "settings"> & {
  readonly members: readonly Pick<MirrorMember, "id" | "uuid" | "isRemoteSync">[];
};

export function describe(state: ClusterState, mirror: Described): Description {
  const { id, name, settings, members } = mirror;
  const volumes = members.map(({ id, uuid, isRemoteSync }) => {
    const volume = volumeByUuid(state, uuid)!;
    const { sizeBytes, keyDomain } = volume;
    const traits = { ...traitsOf(state, volume), labels: recoded(volume.labels, "utf8", "base64") };
    return { id, isRemoteSync, sizeBytes, ...traits, isEncrypted: keyDomain !== undefined };
  });
  return { id, name, settings, volumes };
}

/** The volume's labels at the primary. Throws a `MirrorFault` if they are malformed. */
export function labelsOf({ labels, name }: Description["volumes"][number]): Labels {
  const { data } = labelSet.safeParse(recoded(labels, "base64", "utf8"));
  if (data === undefined) throw new MirrorFault(`the labels of volume ${name} are malformed`);
  return data;
}

function recoded(labels: Labels | undefined, from: BufferEncoding, to: BufferEncoding): Labels {
  const pairs = Object.entries(labels ?? {});
  return Object.fromEntries(
    pairs.map(([key, text]) => [key, Buffer.from(text, from).toString(to)]),
  );
}

/** What every greeting and every answer carries besides: `Sites.introduction`. */
export const introduction = z.object({ expelled: expulsionNotice.optional() });

/** Rejects with a `MirrorFault` unless the sender of this greeting or answer is its site. */
export async function admitSender(connection: PairedConnection, body: Buffer): Promise<void> {
  const why = await connection.admit(decodeVersioned(introduction, body).expelled);
  if (why !== null) throw new MirrorFault(`the other site is not admitted: ${why}`);
}

/** Encodes a greeting or its answer. Their version stands for all messages of the session. */
export function encodeVersioned(value: Greeting | Answer): Buffer {
  return Buffer.from(JSON.stringify(withVersion("mirror greeting", value)));
}

/** Throws a `MirrorFault` if the body is malformed, or of another version. */
export function decodeVersioned<Value>(schema: z.ZodType<Value>, body: Buffer): Value {
  try {
    return schema.parse(parseVersioned("mirror greeting", body));
  } catch (error) {
    throw new MirrorFault(unreadableText(error, "a message is malformed"));
  }
}

type CallerDeps = Pick<MirrorDeps, "clock" | "sites" | "state">;

/**
 * Greets the other site, at the brick that serves the mirror if it names one. `opened` gets each
 * session before the answer has come, so that the caller can end it. Rejects with a `MirrorFault`.
 */
export async function callSite(
  deps: CallerDeps,
  site: string,
  asked: Greeting,
  opened: (session: MirrorSession) => void,
): Promise<{ session: MirrorSession; answer: Answer; address: string }> {
  const greet = async (at?: string) => {
    const { connection, address } = await deps.sites.connect(site, at).catch((error: Error) => {
      throw new MirrorFault(`the other site cannot be reached: ${error.message}`);
    });
    const session = new MirrorSession(connection, deps.clock).open();
    opened(session);
    const body = encodeVersioned({ ...asked, ...deps.sites.introduction() });
    const reply = await session.ask(sessionMessage.greeting, body)();
    await admitSender(connection, reply);
    return { session, address, answer: decodeVersioned(answer, reply) };
  };
  const first = await greet();
  const { redirect } = first.answer;
  if (redirect === undefined) return first;
  first.session.end("");
  if (deps.state().sites[site]?.addresses.includes(redirect) === true) return greet(redirect);
  throw new MirrorFault(`the other site names ${redirect}, which is not among its addresses`);
}

/** How long a question may take for which the other site has little to do. */
const askMsMax = 15_000;

/** Asks the other site a question that begins no session. Rejects with a `MirrorFault`. */
export async function askSite(deps: CallerDeps, site: string, asked: Greeting): Promise<Answer> {
  const sessions: MirrorSession[] = [];
  try {
    const called = await callSite(deps, site, asked, (session) => {
      sessions.push(session);
      const timer = deps.clock.after(askMsMax, () => session.end("the other site does not reply"));
      session.whenEnded(() => timer.cancel());
    });
    return called.answer;
  } finally {
    for (const session of sessions) session.end("");
  }
}

/** The settings of a session's UDP packets, or null if it has none. */
export function fecOf({ fec, settings: { dataPackets, repairPackets } }: Follow) {
  if (fec === null) return null;
  const [key, tag] = [Buffer.from(fec.key, "hex"), Buffer.from(fec.tag, "hex")];
  return { key, tag, dataPackets, repairPackets };
}
