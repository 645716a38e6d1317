import fs from "node:fs";
import net from "node:net";
import { Blake3Hasher } from "@napi-rs/blake-hash";
import { KiB, MiB } from "../../../brick/sizes.ts";

/**
 * Forked by write-floor.ts: a brick with no iSCSI, no map and no index. It receives each block into
 * aligned memory, hashes it and writes it durably, while the next brick, if any, does the same. It
 * answers with one byte for each block.
 */

export interface BareBrickSetup {
  readonly path: string;
  readonly blockBytes: number;
  readonly depth: number;
  /** The sender listens, because only a connecting socket can read into memory of its choice. */
  readonly senderPort: number;
}

/** Node.js has this global, but only the types of browsers declare it. */
declare const WebAssembly: { Memory: new (pages: { initial: number }) => { buffer: ArrayBuffer } };

const wasmPageBytes = 64 * KiB;
const chunkBytes = 64 * KiB;
const sliceBytes = 16 * KiB;
const fileBytes = 256 * MiB;
const answer = Buffer.alloc(1);
const hasher = new Blake3Hasher();

process.once("message", serve);
process.on("disconnect", () => process.exit());

function serve(setup: BareBrickSetup, nextBrick: net.Socket | undefined): void {
  const { path, blockBytes, depth, senderPort } = setup;
  const freeBlocks = Array.from({ length: depth }, () => alignedBuffer(blockBytes));
  const file = openFilled(path);
  const awaitingCopy: (() => void)[] = [];
  nextBrick?.on("data", ({ length }) => {
    for (const copied of awaitingCopy.splice(0, length)) copied();
  });
  let offsetBytes = 0;
  const store = (block: Buffer) => {
    hashChunks(block);
    let missingCopies = nextBrick === undefined ? 1 : 2;
    const copied = (error?: Error | null) => {
      if (error) throw error;
      missingCopies -= 1;
      if (missingCopies > 0) return;
      freeBlocks.push(block);
      sender.write(answer);
    };
    if (nextBrick !== undefined) awaitingCopy.push(copied);
    nextBrick?.write(block);
    fs.write(file, block, 0, blockBytes, offsetBytes, copied);
    offsetBytes = (offsetBytes + blockBytes) % fileBytes;
  };
  let incoming = alignedBuffer(blockBytes);
  let receivedBytes = 0;
  const onread = {
    buffer: () => incoming.subarray(receivedBytes),
    callback: (lengthBytes: number) => {
      receivedBytes += lengthBytes;
      if (receivedBytes < blockBytes) return true;
      store(incoming);
      incoming = freeBlocks.pop()!;
      receivedBytes = 0;
      return true;
    },
  };
  const sender = net.connect({ host: "127.0.0.1", port: senderPort, noDelay: true, onread });
}

/** Computes the key of each chunk as the hash of the hashes of its slices. */
function hashChunks(block: Buffer): void {
  for (let chunkAt = 0; chunkAt < block.length; chunkAt += chunkBytes) {
    let sliceHashes = "";
    for (let at = chunkAt; at < chunkAt + chunkBytes; at += sliceBytes) {
      sliceHashes += hashAsHex(block.subarray(at, at + sliceBytes));
    }
    hashAsHex(Buffer.from(sliceHashes, "hex"));
  }
}

function hashAsHex(bytes: Buffer): string {
  hasher.reset();
  hasher.update(bytes);
  return hasher.digest("hex");
}

/** Opens a temporary file and fills it, so that no measured write has to allocate. */
function openFilled(path: string): number {
  const { O_CREAT, O_RDWR, O_DIRECT, O_DSYNC } = fs.constants;
  const file = fs.openSync(path, O_CREAT | O_RDWR | O_DIRECT | O_DSYNC);
  fs.rmSync(path);
  const filler = alignedBuffer(8 * MiB).fill(7);
  for (let at = 0; at < fileBytes; at += filler.length) fs.writeSync(file, filler);
  return file;
}

/** O_DIRECT needs aligned memory, and that of WebAssembly begins at a page. */
function alignedBuffer(bytes: number): Buffer {
  return Buffer.from(new WebAssembly.Memory({ initial: bytes / wasmPageBytes }).buffer);
}
