import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, type IpcNetConnectOpts, type OnReadOpts, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { getSystemErrorMessage } from "node:util";
import { assert } from "../../../brick/assert.ts";
import { MiB } from "../../../brick/sizes.ts";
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
export const readBytesMax = 2 * MiB;

export interface DriveReader extends AsyncDisposable {
  /**
   * Reads at most `readBytesMax`. The next read overwrites the result. Rejects with the signal's
   * reason, or with a CommandError.
   */
  read(offsetBytes: number, lengthBytes: number): Promise<Buffer>;
}

/** Starts `qemu-nbd`, and connects to it. Nothing has been read from the socket. */
async function serve(deps: QemuDeps, drive: Drive, onread?: OnReadOpts) {
  const folder = mkdtempSync(join(tmpdir(), "endisk-"));
  const path = join(folder, "nbd");
  const args = ["--read-only", "--socket", path];
  const ended = runQemu(deps, "qemu-nbd", { drive, args, socketFolder: folder });
  const socket = await connectTo({ path, onread }, ended).finally(() =>
    rmSync(folder, { recursive: true }),
  );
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
  // Each answer arrives right in this buffer, which spares two copies of all data.
  const answer = Buffer.allocUnsafeSlow(replyBytes + readBytesMax);
  let [filledBytes, wantedBytes] = [0, 0];
  let arrival = Promise.withResolvers<void>();
  const errno = () => answer.readUInt32BE(4);
  let isReading = false;
  const { socket, ended } = await serve(deps, drive, {
    buffer: () => answer.subarray(filledBytes),
    callback: (arrivedBytes) => {
      filledBytes += arrivedBytes;
      if (filledBytes >= wantedBytes || (isReading && filledBytes >= replyBytes && errno() !== 0)) {
        filledBytes = 0;
        arrival.resolve();
      }
      return true;
    },
  });
  socket.on("close", () => arrival.resolve());
  const exchange = async (request: Buffer | null, answerBytes: number) => {
    [wantedBytes, arrival] = [answerBytes, Promise.withResolvers()];
    if (request === null) socket.resume();
    else socket.write(request);
    if (!socket.destroyed) await arrival.promise;
    if (socket.destroyed) throw await ended.then(() => failure("it has ended"));
  };
  await exchange(null, greetingBytes);
  await exchange(exportRequest, exportReplyBytes);
  isReading = true;
  return {
    read: async (offsetBytes, lengthBytes) => {
      assert(lengthBytes <= readBytesMax);
      // magic[4] flags[2] type[2]=0 cookie[8] offset[8] length[4]
      const request = Buffer.alloc(28);
      request.writeUInt32BE(requestMagic);
      request.writeBigUInt64BE(BigInt(offsetBytes), 16);
      request.writeUInt32BE(lengthBytes, 24);
      await exchange(request, replyBytes + lengthBytes);
      if (errno() === 0) return answer.subarray(replyBytes, replyBytes + lengthBytes);
      throw failure(`${getSystemErrorMessage(-errno())} in ${lengthBytes} bytes at ${offsetBytes}`);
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

async function connectTo(to: IpcNetConnectOpts, ended: Promise<void>): Promise<Socket> {
  for (;;) {
    if (!(await Promise.race([ended, sleep(connectEveryMs, true)]))) throw failure("it has ended");
    const socket = connect(to)
      .pause()
      .on("error", () => {});
    if (await once(socket, "connect").catch(() => false)) return socket;
  }
}
