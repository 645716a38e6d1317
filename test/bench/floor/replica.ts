import fs from "node:fs";
import net from "node:net";
import { serveParent } from "./serve-parent.ts";

/**
 * Forked by floor.ts: a minimal replicated disk. It writes each request durably into a zero-filled
 * file, while the process at `backupPort` (unless that is 0) does the same, and replies when both
 * have written. It handles one request at a time.
 */
const [path, requestBytes, answerBytes, pageBytes, backupPort] = process.argv.slice(2);
const answer = Buffer.alloc(Number(answerBytes));
const content = Buffer.alloc(Number(pageBytes), 7);
const file = fs.openSync(path!, fs.constants.O_RDWR | fs.constants.O_DSYNC);
const fileBytes = fs.fstatSync(file).size;
const backup =
  backupPort === "0"
    ? null
    : net.connect({ port: Number(backupPort), host: "127.0.0.1", noDelay: true });
let at = 0;

serveParent((socket) => {
  let missingBytes = Number(requestBytes);
  /** Writes that this process or its backup replica has not finished. */
  let pendingWrites = 0;
  const written = () => {
    pendingWrites -= 1;
    if (pendingWrites === 0) socket.write(answer);
  };
  backup?.on("data", written);
  socket.on("data", (bytes) => {
    backup?.write(bytes);
    missingBytes -= bytes.length;
    if (missingBytes > 0) return;
    missingBytes = Number(requestBytes);
    pendingWrites = backup === null ? 1 : 2;
    fs.writeSync(file, content, 0, content.length, at);
    at = (at + content.length) % fileBytes;
    written();
  });
});
