import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { ownerIn } from "./socket-owner.ts";

/** Caches the result per connection, because /proc/net/tcp is long on a busy machine. */
const known = new WeakMap<Socket, boolean>();

/**
 * Whether the program at the other end of a connection within this machine belongs to the user who
 * runs this process, or to root. False where that cannot be found out, as on other systems than
 * Linux.
 */
export function isFromOwner(socket: Socket): boolean {
  let isOwners = known.get(socket);
  if (isOwners === undefined) {
    isOwners = findOwner(socket);
    known.set(socket, isOwners);
  }
  return isOwners;
}

function findOwner(socket: Socket): boolean {
  const { remoteAddress = "", remotePort = 0, localAddress = "", localPort = 0 } = socket;
  const ends = { remoteAddress, remotePort, localAddress, localPort };
  for (const file of ["/proc/self/net/tcp", "/proc/self/net/tcp6"]) {
    try {
      const owner = ownerIn(readFileSync(file, "utf8"), ends);
      if (owner !== null) return owner === 0 || owner === process.getuid?.();
    } catch {
      // /proc/net/tcp exists only on Linux.
    }
  }
  return false;
}
