import { createHash } from "node:crypto";
import fs from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { posix } from "node:path";
import { compose } from "node:stream";
import { createGunzip } from "node:zlib";
import { createTarDecoder } from "modern-tar";
import { excerptOf, reasonOf } from "../../../brick/printable.ts";
import { MiB } from "../../../brick/sizes.ts";
import { CommandError } from "../../exit-codes.ts";
import { UsageError } from "../command-line/options.ts";
import { download, partsOf, shownUrl, stagingFor } from "./download-io.ts";
import { formatOfName } from "./image-checks.ts";
import { namelessFile, openUnused } from "./local-disk-io.ts";
import { disksIn, manifestHashes, sumsIn } from "./ovf.ts";
import { openSource, refusal, type Source, type SourceRequest } from "./source-io.ts";
import type { TransferDeps } from "./transfer-io.ts";

/**
 * An OVA is a tar archive of a descriptor, a manifest and the disks of a virtual machine. Each
 * member is unpacked into a file without a name, so no name in the archive ever becomes a path.
 * Each disk is then an image like any other, and is parsed only in the sandbox.
 */

const membersMax = 128;
const textBytesMax = 16 * MiB;

type Deps = Pick<TransferDeps, "signal" | "note">;
type OvaRequest = Omit<SourceRequest, "format">;

interface Member {
  readonly file: FileHandle;
  /** By the name of the hash function. */
  readonly digests: ReadonlyMap<string, string>;
}

/** Opens and checks all disks of an OVA, in its descriptor's order. Throws as `openSource`. */
export async function openOva(
  deps: Deps,
  request: OvaRequest,
  held: AsyncDisposableStack,
): Promise<Source[]> {
  const sources: Source[] = [];
  const disks = await unpackDisks(deps, request, held).catch((error: unknown) => {
    if (error instanceof CommandError || error instanceof UsageError) throw error;
    throw refusal(request, excerptOf(reasonOf(error)));
  });
  for (const { name, unpacked } of disks) {
    const file = `${excerptOf(name)} in ${shownUrl(request.file) ?? request.file}`;
    const format = formatOfName(name.replace(/\.gz$/, "")) ?? null;
    sources.push(await openSource(deps, { ...request, file, format, unpacked }, held));
  }
  return sources;
}

async function unpackDisks(deps: Deps, request: OvaRequest, held: AsyncDisposableStack) {
  const stage = async (parts: AsyncIterable<Uint8Array>) => {
    const staging = stagingFor(request.isSecret);
    const file = held.use(await namelessFile(staging.folder));
    await download(request.file, parts, { ...staging, file });
    return file;
  };
  const members = await unpack(await archiveOf(deps, request, held), stage);
  const memberOf = (name: string) => {
    const member = members.get(posix.normalize(name));
    if (member === undefined) throw new Error(`it lacks the file ${name}; copy it again`);
    return member;
  };
  for (const { hash, name, digest } of sumsIn((await textIn(members, ".mf")) ?? "")) {
    if (memberOf(name).digests.get(hash) === digest) continue;
    throw new Error(`${name} does not match the manifest; copy it again`);
  }
  const descriptor = await textIn(members, ".ovf");
  if (descriptor === null) throw new Error("it has no .ovf file, so it is no OVA");
  const disks: { name: string; unpacked: FileHandle }[] = [];
  for (const { id, href, isGzipped } of disksIn(descriptor)) {
    if (href === undefined) {
      deps.note(`disk ${excerptOf(id)} begins empty, and gets no volume: create one for it`);
      continue;
    }
    if (disks.some(({ name }) => name === href)) throw new Error(`two disks are in ${href}`);
    const { file } = memberOf(href);
    const packed = isGzipped && file.createReadStream({ signal: deps.signal });
    const unpacked = packed ? await stage(compose(packed, createGunzip())) : file;
    disks.push({ name: href, unpacked });
  }
  if (disks.length === 0) throw new Error("it has no disk");
  return disks;
}

async function archiveOf(deps: Deps, { file, isSecret }: OvaRequest, held: AsyncDisposableStack) {
  const isLocal = file !== "-" && shownUrl(file) === null;
  if (isLocal && !fs.statSync(file).isFile()) throw new Error("it is not a file");
  const local = isLocal ? held.use(await openUnused(file, "read")) : null;
  return ReadableStream.from(partsOf(file, stagingFor(isSecret), deps.signal, local?.file));
}

async function unpack(
  archive: ReadableStream<Uint8Array>,
  stage: (parts: AsyncIterable<Uint8Array>) => Promise<FileHandle>,
): Promise<Map<string, Member>> {
  const members = new Map<string, Member>();
  for await (const { header, body } of archive.pipeThrough(createTarDecoder({ strict: true }))) {
    if (header.type !== "file") {
      await body.cancel();
      continue;
    }
    const name = posix.normalize(header.name);
    if (members.has(name)) throw new Error(`it has two files ${name}`);
    if (members.size >= membersMax) throw new Error(`it has more than ${membersMax} files`);
    // The manifest may come last, so its hash function is not known yet.
    const hashes = manifestHashes.map((hash) => [hash, createHash(hash)] as const);
    const hashed = async function* () {
      for await (const part of body) {
        for (const [, state] of hashes) state.update(part);
        yield part;
      }
    };
    const file = await stage(hashed());
    const digests = new Map(hashes.map(([hash, state]) => [hash, state.digest("hex")]));
    members.set(name, { file, digests });
  }
  return members;
}

/** The first member with this ending. macOS adds a hidden one beside each file. */
async function textIn(members: ReadonlyMap<string, Member>, ending: string) {
  const [name, member] =
    [...members].find(([it]) => it.toLowerCase().endsWith(ending) && !it.startsWith("._")) ?? [];
  if (member === undefined) return null;
  if ((await member.file.stat()).size > textBytesMax) throw new Error(`${name} is too large`);
  return new TextDecoder().decode(await member.file.readFile());
}
