import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { getSystemErrorMessage } from "node:util";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { connectionFd, type Drive, type QemuDeps, runQemu } from "./qemu-img-io.ts";
import type { Sandbox } from "./sandbox-io.ts";

/**
 * `qemu-img` writes only to files. For the bytes themselves, END lets `qemu-nbd` serve the drive at
 * a private socket, and speaks the least of NBD (its proto.md): one simple read at a time.
 */

const connectEveryMs = 5;
const greetingBytes = 18;
/** The flags FIXED_NEWSTYLE and NO_ZEROES, then the option EXPORT_NAME with an empty name. */
const exportRequest = Buffer.from("\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0\0", "latin1");
const exportReplyBytes = 10;
const requestMagic = 0x25609513;
const replyBytes = 16;

export interface DriveReader extends AsyncDisposable {
  /** Reads at most 32 MiB. Rejects with the signal's reason, or with a CommandError. */
  read(offsetBytes: number, lengthBytes: number): Promise<Buffer>;
}

/** Starts `qemu-nbd`, and connects to it. Nothing has been read from the socket. */
async function serve(deps: QemuDeps, drive: Drive) {
  const folder = mkdtempSync(join(tmpdir(), "endisk-"));
  const path = join(folder, "nbd");
  const args = ["--read-only", "--socket", path];
  const ended = runQemu(deps, "qemu-nbd", { drive, args, socketFolder: folder });
  const socket = await connectTo(path, ended).finally(() => rmSync(folder, { recursive: true }));
  return { socket, ended };
}

/**
 * An image's parser has no network, so it cannot write a volume. This gives the image as a raw
 * drive, for one run of a program that has the network and never parses the image.
 */
export async function relayDrive(deps: QemuDeps, drive: Drive, sandbox: Sandbox) {
  const done = new AbortController();
  const signal = AbortSignal.any([done.signal, deps.signal ?? done.signal]);
  const { socket, ended } = await serve({ signal }, drive);
  const file = { driver: "nbd", server: { type: "fd", str: String(connectionFd) } };
  return {
    drive: { driver: "raw", file, connection: socket, sandbox: { ...sandbox, hasNetwork: true } },
    [Symbol.asyncDispose]: async () => {
      socket.destroy();
      done.abort();
      await ended.catch(() => {});
    },
  };
}

export async function openDrive(deps: QemuDeps, drive: Drive): Promise<DriveReader> {
  const { socket, ended } = await serve(deps, drive);
  const parts = socket[Symbol.asyncIterator]();
  let rest = Buffer.alloc(0);
  const take = async (wantedBytes: number) => {
    const taken = [rest];
    for (let hasBytes = rest.length; hasBytes < wantedBytes; hasBytes += taken.at(-1)!.length) {
      const part = (await parts.next().catch(() => null))?.value;
      if (!part) throw await ended.then(() => failure("it has ended"));
      taken.push(part);
    }
    const all = Buffer.concat(taken);
    rest = all.subarray(wantedBytes);
    return all.subarray(0, wantedBytes);
  };
  await take(greetingBytes);
  socket.write(exportRequest);
  await take(exportReplyBytes);
  return {
    read: async (offsetBytes, lengthBytes) => {
      // magic[4] flags[2] type[2]=0 cookie[8] offset[8] length[4]
      const request = Buffer.alloc(28);
      request.writeUInt32BE(requestMagic);
      request.writeBigUInt64BE(BigInt(offsetBytes), 16);
      request.writeUInt32BE(lengthBytes, 24);
      socket.write(request);
      const errno = (await take(replyBytes)).readUInt32BE(4);
      if (errno === 0) return take(lengthBytes);
      throw failure(`${getSystemErrorMessage(-errno)} in ${lengthBytes} bytes at ${offsetBytes}`);
    },
    [Symbol.asyncDispose]: async () => {
      // The server ends with its only client.
      socket.destroy();
      await ended.catch(() => {});
    },
  };
}

function failure(why: string): CommandError {
  return new CommandError(exitCode.failed, `qemu-nbd cannot read the disk: ${why}`);
}

async function connectTo(path: string, ended: Promise<void>): Promise<Socket> {
  for (;;) {
    if (!(await Promise.race([ended, sleep(connectEveryMs, true)]))) throw failure("it has ended");
    const socket = connect(path)
      .pause()
      .on("error", () => {});
    if (await once(socket, "connect").catch(() => false)) return socket;
  }
}
