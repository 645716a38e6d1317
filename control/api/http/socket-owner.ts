/** Finds the user who owns the other end of a connection within this machine. */

export interface SocketEnds {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
}

/**
 * Returns the uid that owns the peer's socket, or null. `table` is the text of /proc/net/tcp or
 * tcp6 (Linux, proc_pid_net(5)): the local and remote ends are in columns 2 and 3, the uid in
 * column 8.
 */
export function ownerIn(table: string, ends: SocketEnds): number | null {
  const theirs = `${hexAddress(ends.remoteAddress)}:${hexPort(ends.remotePort)}`;
  const ours = `${hexAddress(ends.localAddress)}:${hexPort(ends.localPort)}`;
  for (const line of table.split("\n")) {
    const columns = line.replaceAll(mappedPrefix, "").trim().split(/\s+/);
    if (columns[1] === theirs && columns[2] === ours) return Number(columns[7]);
  }
  return null;
}

/** The prefix of an IPv4 address in a dual-stack socket. The peer's entry may lack it. */
const mappedPrefix = "0000000000000000FFFF0000";

function hexPort(port: number): string {
  return port.toString(16).toUpperCase().padStart(4, "0");
}

/** Formats an address as /proc/net/tcp does: as 32-bit hex numbers in host byte order. */
function hexAddress(address: string): string {
  const [, dotted] = /^(?:::ffff:)?(\d+\.\d+\.\d+\.\d+)$/i.exec(address) ?? [];
  if (dotted === undefined) return address === "::1" ? `${"0".repeat(24)}01000000` : address;
  const bytes = dotted.split(".").reverse();
  return bytes.map((byte) => Number(byte).toString(16).toUpperCase().padStart(2, "0")).join("");
}
