import type { Duplex } from "node:stream";
import type { Disk } from "./cached-disk.ts";

/**
 * The least of an NBD server (its proto.md), for a QEMU that this process has started: the old
 * style of greeting, which needs no negotiation, and simple replies to reads.
 */

const requestBytes = 28;
const readCommand = 0;
const disconnectCommand = 2;
const errno = { io: 5, invalid: 22 } as const;

export function serveNbd(socket: Duplex, disk: Disk): void {
  // "NBDMAGIC" magic[8] size[8] flags[4]=HAS_FLAGS|READ_ONLY zero[124]
  const greeting = Buffer.alloc(152);
  greeting.write("NBDMAGIC");
  greeting.writeBigUInt64BE(0x00420281861253n, 8);
  greeting.writeBigUInt64BE(BigInt(disk.sizeBytes), 16);
  greeting.writeUInt32BE(3, 24);
  socket.on("error", () => {}).write(greeting);
  socket.on("readable", () => {
    for (let it = socket.read(requestBytes); it?.length === requestBytes;) {
      answer(socket, disk, it);
      it = socket.read(requestBytes);
    }
  });
}

/** A request is magic[4] flags[2] type[2] cookie[8] offset[8] length[4]. */
function answer(socket: Duplex, disk: Disk, request: Buffer): void {
  const reply = (error: number, data: Buffer = Buffer.alloc(0)) => {
    // magic[4] error[4] cookie[8]
    const head = Buffer.concat([Buffer.alloc(8), request.subarray(8, 16)]);
    head.writeUInt32BE(0x67446698);
    head.writeUInt32BE(error, 4);
    socket.write(head);
    socket.write(data);
  };
  const type = request.readUInt16BE(6);
  if (type === disconnectCommand) socket.end();
  else if (type !== readCommand) reply(errno.invalid);
  else {
    disk.read(Number(request.readBigUInt64BE(16)), request.readUInt32BE(24)).then(
      (data) => reply(0, data),
      () => reply(errno.io),
    );
  }
}
