import { getSystemErrorMessage, getSystemErrorName } from "node:util";
import koffi from "koffi";
import { DiskError, isNoSpace } from "../platform.ts";
import { cFunction } from "./c-function.ts";
import { errorCodeOf } from "./error-code-io.ts";

/**
 * C library functions that Node does not offer. glibc has all of them. Callers can do without those
 * that another library lacks, except for the lock.
 */

const fallocate = cFunction("int fallocate(int file, int mode, int64_t offset, int64_t length)");
const mallocTrim = cFunction("int malloc_trim(size_t pad)");
const flock = cFunction("int flock(int file, int operation)");
const lseek = cFunction("int64_t lseek(int file, int64_t offset, int whence)");
const poll = cFunction("int poll(void *files, unsigned long count, int timeoutMs)");
const getrusage = cFunction("int getrusage(int who, void *usage)");
const accept4 = cFunction("int accept4(int listener, void *address, void *length, int flags)");
const preadv2 = cFunction("long preadv2(int file, void *parts, int count, long at, int flags)");
const fadvise = cFunction("int posix_fadvise(int file, long offset, long length, int advice)");
const ioctl = cFunction("int ioctl(int file, unsigned long request, void *argument)");

/** Operations of flock(2) with LOCK_NB; the numbers are the same on all systems. */
const lockOperation = { shared: 1 | 4, exclusive: 2 | 4 } as const;

/**
 * Reserves space for a range of an open file; new bytes read as zeros. Returns false if the file
 * system cannot do this. Rejects with DiskError if there is no space.
 */
export function reserveFileSpace(
  fd: number,
  offsetBytes: number,
  lengthBytes: number,
): Promise<boolean> {
  if (fallocate === null) return Promise.resolve(false);
  return new Promise((resolve, reject) => {
    fallocate.async(fd, 0, offsetBytes, lengthBytes, (fault: Error | null, result: number) => {
      if (fault !== null) return reject(fault);
      if (result === 0) return resolve(true);
      const code = errorCodeOf(cError("fallocate", -koffi.errno()));
      const refused = new DiskError(code, `no ${lengthBytes} bytes at ${offsetBytes}: ${code}`);
      return isNoSpace(refused) ? reject(refused) : resolve(false);
    });
  });
}

/**
 * Locks an open file without waiting; returns false if another process holds the lock. The kernel
 * releases it when the file is closed or the process ends. Throws DiskError if there are no locks.
 */
export function lockFile(fd: number, kind: keyof typeof lockOperation): boolean {
  if (flock === null) throw new DiskError("ENOSYS", "this system has no flock()");
  if (flock(fd, lockOperation[kind]) === 0) return true;
  const code = getSystemErrorName(-koffi.errno());
  // This also covers EWOULDBLOCK, which has the same errno value as EAGAIN.
  if (code === "EAGAIN") return false;
  throw new DiskError(code, `flock: ${code}`);
}

/** A `struct iovec`: an address and a length. */
const readPart = new BigUint64Array(2);
/** Linux's RWF_NOWAIT, POSIX_FADV_RANDOM and POSIX_FADV_DONTNEED. */
const withoutWaiting = 8;
const randomAccess = 1;
const notNeeded = 4;

/**
 * Fills `into` from the page cache, without waiting for the disk. Returns false if not all bytes
 * are cached, the file system cannot tell, or the read fails.
 */
export function readCached(fd: number, into: Buffer, offsetBytes: number): boolean {
  readPart[0] = addressOf(into);
  readPart[1] = BigInt(into.length);
  return preadv2?.(fd, readPart, 1, offsetBytes, withoutWaiting) === into.length;
}

/** Makes the kernel read only the pages of an open file that are asked for. */
export function disableReadAhead(fd: number): void {
  fadvise?.(fd, 0, 0, randomAccess);
}

/** Removes the clean pages of an open file from the page cache. */
export function dropCache(fd: number): void {
  fadvise?.(fd, 0, 0, notNeeded);
}

/** Linux's FS_IOC_GETFLAGS, FS_IOC_SETFLAGS, FS_NOCOW_FL and FS_COMPR_FL. */
const getFlags = 0x80086601;
const setFlags = 0x40086602;
const noCopyOnWrite = 0x00800000;
const compressed = 0x4;

/** Like `chattr -c +C` on an open folder, whose new files inherit that. A refusal is ignored. */
export function disableCopyOnWrite(fd: number): void {
  const flags = new Int32Array(2);
  if (ioctl?.(fd, getFlags, flags) !== 0 || (flags[0]! & noCopyOnWrite) !== 0) return;
  flags[0] = (flags[0]! | noCopyOnWrite) & ~compressed;
  ioctl(fd, setFlags, flags);
}

/** The address of the first byte. It stays valid as long as the memory is referenced. */
export function addressOf(bytes: ArrayBufferView): bigint {
  return koffi.address(bytes);
}

/** An error like those of node:fs, from the negated `errno` of a system call. */
export function cError(call: string, negatedErrno: number): NodeJS.ErrnoException {
  const code = getSystemErrorName(negatedErrno);
  const error = new Error(`${code}: ${getSystemErrorMessage(negatedErrno)}, ${call}`);
  return Object.assign(error, { code, errno: negatedErrno });
}

/** Linux's SEEK_DATA. */
const seekData = 3;

/**
 * The offset of the first byte at or after `offsetBytes` that is not in a hole of a sparse file, or
 * Infinity if there is none. Where holes cannot be found, it returns `offsetBytes`.
 */
export function nextDataIn(fd: number, offsetBytes: number): number {
  if (lseek === null) return offsetBytes;
  const found = Number(lseek(fd, offsetBytes, seekData));
  if (found >= 0) return found;
  return getSystemErrorName(-koffi.errno()) === "ENXIO" ? Number.POSITIVE_INFINITY : offsetBytes;
}

/** A `struct pollfd`: the descriptor, then the events asked for and those found, 16 bits each. */
const polled = new Int32Array(2);
const pollEvents = new Int16Array(polled.buffer, 4);
/** Linux's POLLRDHUP. A connection reset needs no flag, because poll always reports it. */
const peerHasClosed = 0x2000;

/** Whether the peer has closed or reset a TCP socket, even if unread data is still queued. */
export function isSocketClosedByPeer(fd: number): boolean {
  polled[0] = fd;
  pollEvents[0] = peerHasClosed;
  return poll?.(polled, 1, 0) === 1;
}

/** Linux's SOCK_NONBLOCK and SOCK_CLOEXEC. */
const acceptFlags = 0x800 | 0x80000;

/** The descriptor of the next connection that waits at a listener. Null if there is none. */
export function acceptWaiting(listenerFd: number): number | null {
  const fd: number = accept4?.(listenerFd, null, null, acceptFlags) ?? -1;
  return fd < 0 ? null : fd;
}

/** Linux's RUSAGE_THREAD, and a `struct rusage` as the halves of its 18 fields of 64 bits. */
const ofThisThread = 1;
const usage = new Int32Array(36);
const voluntarySwitchesAt = 32;

/**
 * How often this thread has gone to sleep, as it does to wait for a disk. Being preempted does not
 * count. NaN, which differs from every count, if the system does not tell.
 */
export function threadSleepCount(): number {
  return getrusage?.(ofThisThread, usage) === 0 ? usage[voluntarySwitchesAt]! : Number.NaN;
}

/** Returns unused heap memory to the operating system, which malloc would otherwise keep. */
export function trimHeap(): void {
  mallocTrim?.(0);
}
