import net from "node:net";
import { assert } from "../assert.ts";

/** Node asks for the buffer before each read, and calls back after it. */
export type OnRead = net.OnReadOpts & { buffer: () => Uint8Array };

/**
 * Makes an accepted socket receive into our own memory. Node offers `onread` only for sockets it
 * creates on request, so the accepted socket's handle moves into a new one. The socket must not
 * have been read yet; reading starts with `resume`.
 */
export function adoptSocket(accepted: net.Socket, onread: OnRead): net.Socket {
  const options = { handle: takeHandle(accepted), onread, pauseOnCreate: false };
  return new net.Socket(options as unknown as net.SocketConstructorOpts);
}

/** Takes the open connection out of a socket, which closes without it. */
export function takeHandle(socket: net.Socket): object {
  const held = socket as unknown as { _handle: object | null };
  const handle = held._handle;
  assert(handle !== null, "the socket is open");
  held._handle = null;
  // Destroy the emptied socket, or its server would wait for it forever when closing.
  socket.destroy();
  return handle;
}

/** The socket's file descriptor; null once it is closed. */
export function descriptorOf(socket: net.Socket | net.Server): number | null {
  return (socket as unknown as { _handle: { fd: number } | null })._handle?.fd ?? null;
}
