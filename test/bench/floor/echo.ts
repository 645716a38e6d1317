import { serveParent } from "./serve-parent.ts";

/**
 * An echo server, forked by floor.ts. It answers each `requestBytes` with `answerBytes`, and
 * batches the replies to requests that arrive together. After each connection it reports its CPU
 * time in microseconds.
 */
const [requestBytes, answerBytes] = process.argv.slice(2).map(Number) as [number, number];
const answer = Buffer.alloc(answerBytes);

serveParent((socket) => {
  const before = process.cpuUsage();
  let waitingBytes = 0;
  socket.on("data", (bytes) => {
    waitingBytes += bytes.length;
    socket.cork();
    for (; waitingBytes >= requestBytes; waitingBytes -= requestBytes) socket.write(answer);
    socket.uncork();
  });
  socket.on("end", () => {
    const { user, system } = process.cpuUsage(before);
    process.send?.({ cpuUs: user + system });
  });
});
