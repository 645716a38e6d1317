import { z } from "zod";
import { crc32 } from "../../brick/crc32.ts";
import { type FormatName, parseVersioned, withVersion } from "../../brick/format-versions.ts";
import { DiskError, type Platform } from "../../brick/platform/platform.ts";
import { replaceFile } from "../../brick/platform/replace-file.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { PeerAddress } from "./peers.ts";

const folder = "control";
const fileBytesMax = 1024 * 1024;

/**
 * A file with one record per peer, for use after a restart before the cluster state is available. A
 * missing or damaged file counts as empty. The checksum covers the version, so a flipped bit is
 * never taken for another build's file, which stops the start.
 */
export interface PeerFile<Note> {
  readonly name: FormatName;
  readonly schema: z.ZodType<Note>;
}

/** The last known addresses of the other bricks. */
export const addressesFile: PeerFile<PeerAddress> = {
  name: "peers.json",
  schema: z.object({ address: z.string(), boot: z.int().min(0) }),
};

export async function readPeers<Note>(
  platform: Platform,
  { name, schema }: PeerFile<Note>,
): Promise<Map<BrickNumber, Note>> {
  try {
    const file = await platform.disk.open(`${folder}/${name}`);
    const bytes = await file.read(0, fileBytesMax);
    await file.close();
    const { checksum, body } = JSON.parse(bytes.toString("utf8")) ?? {};
    if (typeof body !== "string" || crc32(body) !== checksum) return new Map();
    const content = z.object({ peers: z.array(z.tuple([z.int().positive(), schema])) });
    return new Map(content.safeParse(parseVersioned(name, body, `${folder}/${name}`)).data?.peers);
  } catch (error) {
    if (error instanceof DiskError || error instanceof SyntaxError) return new Map();
    throw error;
  }
}

export async function writePeers<Note>(
  platform: Platform,
  { name }: PeerFile<Note>,
  peers: ReadonlyMap<BrickNumber, Note>,
): Promise<void> {
  const body = JSON.stringify(withVersion(name, { peers: [...peers] }));
  const bytes = Buffer.from(JSON.stringify({ checksum: crc32(body), body }));
  await replaceFile(platform.disk, `${folder}/${name}`, [bytes]);
}
