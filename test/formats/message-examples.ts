import type { z } from "zod";
import { getStatus, putStatus } from "../../brick/chunk/chunk-messages.ts";
import { encodeJson, encodeRecords } from "../../brick/map/replica/replica-messages.ts";
import type { MessageRow } from "../../brick/rpc/message.ts";
import { copyUrgencies } from "../../brick/upkeep/repair/copy-messages.ts";
import {
  encodeAttempt,
  encodeCopySource,
  encodeForwardFault,
  encodePart,
  encodeRuns,
} from "../../brick/volume/forward/forward-messages.ts";
import { commandSteps } from "../../brick/volume/volume.ts";
import { checkDetails, joinDetails, joinRequest } from "../../control/api/api-server-io.ts";
import { attachDetails, attachGrant, attachRequest } from "../../control/api/attach-protocol.ts";
import { workAnswers, workOutcome } from "../../control/backup/work-messages.ts";
import { answer, greeting, introduction } from "../../control/mirror/greeting.ts";
import { installedBuild } from "../../control/node/installed-build.ts";
import { raftSamples } from "../../control/raft/testing/raft-samples.ts";
import { brickMessages, siteMessages } from "./message-table.ts";
import { examplesOf } from "./schema-examples.ts";

/**
 * An example of every message. JSON bodies get theirs from their schemas, and the compiler asks for
 * those of all others here. All numbers of an example differ, so that swapped fields show. Add new
 * examples at the end of their list, because golden files know them by their place.
 */

type Rows = typeof brickMessages & typeof siteMessages;
type BinaryIn<Body> = Body extends { schema: unknown } | undefined ? never : Body;
type ArgumentsOf<Body> = Body extends { encode(...given: infer Given): unknown } ? Given : never;
type BinarySides<Row> = {
  [Side in keyof Row & ("request" | "reply") as BinaryIn<Row[Side]> extends never
    ? never
    : Side]: readonly Readonly<ArgumentsOf<Row[Side]>>[];
};
type BinaryExamples = {
  [Name in keyof Rows as keyof BinarySides<Rows[Name]> extends never ? never : Name]: BinarySides<
    Rows[Name]
  >;
};

const each = <const Value>(values: readonly Value[]) => values.map((value) => [value] as const);

const key = Buffer.from(Array.from({ length: 32 }, (_, at) => at + 1));
const keys = [key, Buffer.alloc(32, 0xee)];
const sector = Buffer.alloc(512, "sector");
const short = Buffer.from("bytes");
const [owner, gcEpoch] = [2 ** 40 + 21, 22];
const origin = { branch: 31, grain: 32, sequence: 33, firstSector: 34 };
const purposes = ["new", "overwrite", "upkeep"] as const;
const presence = { request: [[keys]], reply: [[[true, false, false, true]]] } as const;
const notFound = ([1, 2, 3, 4] as const).map((status) => ({ status }));

const attachment = { shard: 3, view: 4, branch: 5, epoch: 6 };
const change = { ...attachment, sequence: 8, lowWater: 7 };
const sectors = { firstSector: 2, sectorCount: 1 };
const extent = { ...sectors, chunkSector: 3, chunkSectors: 16, key, owner, holders: [11, 12] };
const write = { ...change, ...sectors, grain: 9, grainCount: 0, gcEpoch, holders: [11, 12] };
const unmap = { ...write, key: null, owner: 0, part: null, inline: null, holders: [], gcEpoch: 0 };
const statuses = ["ok", "not_now", "fenced", "cancelled", "no_space", "refused", "stale"] as const;
const mapReply = each(statuses.map((status) => ({ status, view: 4, holders: [11, 12] })));
const lookupReply = each([
  {
    ...{ status: "ok", view: 4, coveredCount: 5, generation: 6 },
    grains: new Map([[9, [{ ...extent, keyDomain: 13 }]]]),
    unmapped: [{ grain: 10, ...sectors }],
  },
]);
const points = [{ branch: 5, generation: 6 }];
const past = each([{ shard: 3, points, firstGrain: 9, grainCount: 10, since: 2 }]);
const fetched = { shard: 3, view: 4, firstOp: 5, lastOp: 6 };
const replicaKinds = [
  ...(["start", "hello", "overlay", "prepare", "ack", "need", "commit"] as const),
  ...(["records", "recordsTaken"] as const),
];

const uuid = "0123456789abcdef".repeat(2);
const command = {
  ...{ uuid, epoch: 2, offsetBytes: 2 ** 33, lengthBytes: 512, sequence: 5, lowWater: 4 },
  ...{ runsMax: 6, noticeNext: 7, absences: 8, gatewayMs: 9 },
  nexus: { initiatorPort: "iqn.2026-11.example:host,i,0x00023d000001", targetPort: 3 },
};
const forwarded = { request: each([{ ...command, step: "first" }]), reply: [[[short]]] } as const;

const binaryExamples: BinaryExamples = {
  raft: { request: each(raftSamples) },
  propose: { request: [[short]] },
  backupWork: { reply: each([{ wholeBytes: 9, crc: 0xfedcba98, bytes: short }]) },
  backupRead: { reply: [[short]] },
  heartbeat: { request: each([{ hearsUs: true, unreached: [2, 3] }]) },
  relayed: {
    request: [
      [
        { type: 33, request: 4, reply: true, boot: 5, body: [short] },
        { from: 2, to: 3 },
      ],
    ],
  },
  mapWrite: {
    request: each([
      { ...write, key, owner, part: null, inline: null, keyDomain: 13 },
      { ...write, key, owner, part: null, inline: [sector] },
      { ...write, key, owner: 0, part: { chunkSector: 3, chunkSectors: 16 }, inline: null },
      { ...unmap, grainCount: 10, firstSector: 0, sectorCount: 0 },
    ]),
    reply: mapReply,
  },
  mapLookup: {
    request: each([
      { ...attachment, firstGrain: 9, grainCount: 17, isHandoff: true, stateVersionMin: 10 },
    ]),
    reply: lookupReply,
  },
  mapFence: { request: each([{ ...attachment, generation: 7 }]), reply: mapReply.slice(0, 1) },
  mapCancel: { request: each([change]), reply: mapReply.slice(0, 1) },
  mapReplica: { request: each(replicaKinds.map((kind) => ({ kind, shard: 3, view: 4, op: 5 }))) },
  mapFetch: {
    request: each([
      { ...fetched, what: { kind: "entries" } },
      { ...fetched, what: { kind: "overlay", after: null } },
      { ...fetched, what: { kind: "overlay", after: { branch: 7, grain: 8, generation: 9 } } },
    ]),
    reply: [[short]],
  },
  mapGroup: {
    request: each([
      { ...change, gcEpoch, parts: [{ ...extent, grain: 9, grainCount: 0, isHandoff: false }] },
      {
        ...change,
        gcEpoch,
        parts: [{ ...extent, owner: 0, grain: 9, grainCount: 0, isHandoff: true }],
      },
    ]),
    reply: mapReply.slice(0, 1),
  },
  mapForget: { request: each([{ branch: 5, grain: 9 }]) },
  mapPast: { request: past, reply: lookupReply },
  mapChanges: {
    request: past,
    reply: each([{ status: "ok", view: 4, states: Uint8Array.of(0, 1, 2), repeatsToGrain: 99 }]),
  },
  chunkPut: {
    request: purposes.map((purpose) => [key, origin, sector, gcEpoch, purpose, owner]),
    reply: each(Object.values(putStatus)),
  },
  chunkGet: {
    request: [[keys], [[key]]],
    reply: [[[{ status: getStatus.found, bytes: sector }, ...notFound]]],
  },
  chunkHas: presence,
  chunkShared: presence,
  chunkCopy: {
    request: each(
      copyUrgencies.map((urgency) => {
        const chunks = [{ key, owner, chunkBytes: 2048, sources: [11, 12] }];
        return { chunks, gcEpoch, urgency, areHostsBusy: true };
      }),
    ),
    reply: [[["failed", "present", "copied", "later"]]],
  },
  chunkPassedPuts: {
    request: [null, { brick: 11, request: 41, boot: 42 }].map((writer) => [
      { writer, hops: [{ brick: 12, request: 43 }] },
      [{ key, owner, origin, data: [sector], lengthBytes: 512, purpose: "new" }],
      gcEpoch,
    ]),
    reply: [[Object.values(putStatus)]],
  },
  mapRound: {
    request: each([
      { isLast: false, bricks: [11, 12] },
      { isLast: true, bricks: [] },
    ]),
  },
  chunkMake: {
    request: [
      [
        {
          gcEpoch,
          recipes: [{ owner, branch: 5, grain: 9, parts: [{ ...extent, firstSector: 0 }] }],
        },
      ],
    ],
    reply: each(
      ([0, 1, 2, 3, 4, 255] as const).map((status) => {
        return { results: [{ status, key }], missing: [{ key: keys[1]!, brick: 11 }] };
      }),
    ),
  },
  chunkMark: {
    request: each(
      (["other", "walk", "recheck"] as const).map((source) => {
        return { gcEpoch, source, chunks: [{ key, owner }] };
      }),
    ),
    reply: presence.reply,
  },
  chunkRelease: {
    request: each([{ gcEpoch, chunks: [{ key, owner }], garbageBytes: 512, historyBytes: -1024 }]),
    reply: [[Buffer.alloc(0)]],
  },
  chunkSlices: {
    request: [[[{ key, first: 2, count: 1, inBlocks: false, withOutboard: true }]]],
    reply: [[[{ status: getStatus.found, outboard: key, bytes: short }, ...notFound]]],
  },
  chunkHeal: { request: [[keys]] },
  chunkPuts: {
    request: [
      [[{ key, owner, origin, data: [sector], lengthBytes: 512, purpose: "upkeep" }], gcEpoch],
    ],
    reply: [[Object.values(putStatus)]],
  },
  volumeRead: forwarded,
  volumeWrite: { ...forwarded, request: each(commandSteps.map((step) => ({ ...command, step }))) },
  volumeUnmap: forwarded,
  volumeAllocation: forwarded,
  volumeCancel: forwarded,
  volumeCompareAndWrite: forwarded,
  volumeOrWrite: forwarded,
  volumeCopy: forwarded,
  volumeWriteAtomic: forwarded,
  volumeReadPart: forwarded,
  volumeConfirm: { ...forwarded, request: each([{ boot: 2, sequence: 3, gatewayMs: 4 }]) },
};

const starts = [{ view: 2, lastOp: 3 }];
/** What some messages carry behind the part that their row encodes. */
const payloads = {
  replicaStart: encodeJson({ lastOp: 4, starts }),
  replicaHello: encodeJson({ boot: 1, accepted: 2, commitOp: 4, baseOp: 3 }),
  replicaRecords: encodeRecords([{ branch: 5, grain: 9, generation: 6, bytes: short }]),
  readPart: encodePart(3),
  readAttempt: encodeAttempt(4),
  copySource: encodeCopySource({ uuid, offsetBytes: 512 }),
  allocationRuns: encodeRuns([{ mapped: true, lengthBytes: 512 }]),
  forwardFault: encodeForwardFault({ code: "miscompare", offsetBytes: 7 }),
};

/** JSON that passes between builds without a message row of its own. */
export const jsonPayloads: Record<string, z.ZodType> = {
  ...{ mirrorGreeting: greeting, mirrorAnswer: answer, installedBuild, workOutcome },
  ...{ joinRequest, joinDetails, checkDetails, attachRequest, attachDetails, attachGrant },
  ...Object.fromEntries(Object.entries(workAnswers).map(([name, it]) => [`${name} answer`, it])),
  mirrorIntroduction: introduction,
};

/** One line of messages.jsonl. */
export interface MessageExample {
  /** The message's name and "request" or "reply"; or a payload's name. */
  readonly of: string;
  readonly type?: number;
  readonly level?: number;
  readonly json?: unknown;
  readonly hex?: string;
}

export const messageRows: Record<string, MessageRow> = { ...brickMessages, ...siteMessages };
export const sides = ["request", "reply"] as const;

/** Encoders return a buffer, several, or for a relayed message its frame. */
export function bytesOf(encoded: unknown): Buffer {
  const { body = encoded } = encoded as { body?: unknown };
  return Buffer.concat([body].flat() as Buffer[]);
}

/** The examples of the bodies that are no JSON, as this build encodes them. */
export function encodedExamples(): MessageExample[] {
  const bodies = Object.entries(binaryExamples).flatMap(([name, bySide]) =>
    Object.entries(bySide).flatMap(([side, examples]) => {
      const { type, level, [side as "request"]: body } = messageRows[name]!;
      return (examples as never[][]).map((given) => {
        return { of: `${name} ${side}`, type, level, hex: hexOf(body.encode(...given)) };
      });
    }),
  );
  return [...bodies, ...Object.entries(payloads).map(([of, it]) => ({ of, hex: hexOf(it) }))];
}

function hexOf(encoded: unknown): string {
  return bytesOf(encoded).toString("hex");
}

export function jsonExamples(): MessageExample[] {
  const bodies = Object.entries(messageRows).flatMap(([name, { type, level, ...row }]) =>
    sides.flatMap((side) => {
      const body = row[side];
      if (body?.schema === undefined) return [];
      return examplesOf(body.schema).map((value) => {
        const json = JSON.parse(String(bytesOf(body.encode(value as never))));
        return { of: `${name} ${side}`, type, level, json };
      });
    }),
  );
  const carried = Object.entries(jsonPayloads).flatMap(([of, schema]) =>
    examplesOf(schema).map((json) => ({ of, json })),
  );
  return [...bodies, ...carried];
}
