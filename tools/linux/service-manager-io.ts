import { cFunction } from "../../brick/platform/linux/c-function.ts";

/**
 * Tells systemd that a brick is ready, how it is, and that its event loop still runs
 * (sd_notify(3)). Node.js has no datagram sockets for paths, so this calls the C library.
 */

const reportEveryMs = 2_000;
/**
 * The machine's boot, and with it logins, waits for readiness. A brick that waits for space or
 * replays a long log must not lock the operator out.
 */
const bootDelayMsMax = 90_000;

/** Linux's AF_UNIX, SOCK_DGRAM with SOCK_CLOEXEC, and MSG_DONTWAIT. */
const unixFamily = 1;
const datagrams = 2 | 0x80000;
const withoutWaiting = 0x40;

export interface ServiceManager {
  /** The listeners are open. From now on `systemctl status` shows the line that `status` gives. */
  ready(status: () => string): void;
  stopping(): void;
}

/** Begins to report. Without systemd, which sets NOTIFY_SOCKET, nothing is sent. */
export function reportToServiceManager(): ServiceManager {
  const send = senderTo(process.env.NOTIFY_SOCKET);
  let state = () => `STATUS=starting${performance.now() > bootDelayMsMax ? "\nREADY=1" : ""}`;
  // Each report has the whole state, because a datagram is dropped while systemd is busy.
  const report = () => send?.(`${state()}\nWATCHDOG=1`);
  const enter = (next: () => string) => {
    state = next;
    report();
  };
  if (send !== null) setInterval(report, reportEveryMs).unref();
  report();
  return {
    ready: (status) => enter(() => `READY=1\nSTATUS=${status()}`),
    stopping: () => enter(() => "STOPPING=1\nSTATUS=stopping"),
  };
}

function senderTo(path: string | undefined): ((message: string) => void) | null {
  if (!path) return null;
  const socket = cFunction("int socket(int family, int type, int protocol)")!;
  const sendto = cFunction(
    "long sendto(int fd, void *data, size_t size, int flags, void *to, int toSize)",
  )!;
  const fd = socket(unixFamily, datagrams, 0);
  // A `struct sockaddr_un`: the family in 16 bits, then the path. "@" begins an abstract name.
  const address = Buffer.from(`\0\0${path.replace(/^@/, "\0")}`);
  address.writeUInt16LE(unixFamily);
  return (message) => {
    const bytes = Buffer.from(message);
    sendto(fd, bytes, bytes.length, withoutWaiting, address, address.length);
  };
}
