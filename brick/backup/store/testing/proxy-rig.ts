import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import type { TestContext } from "node:test";

/**
 * Starts an HTTP proxy that tunnels to one local port, and refuses clients without its password.
 */
export async function startProxy(t: TestContext, port: number): Promise<{ url: string }> {
  const login = "user:proxy-password";
  const proxy = createServer().on("connect", ({ headers }, socket) => {
    socket.on("error", () => {});
    if (headers["proxy-authorization"] !== `Basic ${btoa(login)}`) {
      socket.end("HTTP/1.1 407 Proxy Authentication Required\r\n\r\n");
      return;
    }
    const onward = connect(port, "127.0.0.1", () => socket.write("HTTP/1.1 200 OK\r\n\r\n"));
    socket.pipe(onward.on("error", () => {})).pipe(socket);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close().closeAllConnections());
  return { url: `http://${login}@127.0.0.1:${(proxy.address() as AddressInfo).port}` };
}
