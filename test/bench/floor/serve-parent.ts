import net from "node:net";

/** Listens on loopback, sends the port to the parent process, and exits with the parent. */
export function serveParent(connected: (socket: net.Socket) => void): void {
  const server = net.createServer({ noDelay: true }, connected);
  server.listen({ host: "127.0.0.1", port: 0 }, () => {
    process.send?.({ port: (server.address() as net.AddressInfo).port });
  });
  process.on("disconnect", () => process.exit());
}
