import type { IncomingHttpHeaders } from "node:http";
import { isIP } from "node:net";
import { plainAddress } from "../../brick/rpc/ip-address.ts";

/**
 * The address of a request's client. Each proxy appends the address that it was called from to
 * X-Forwarded-For. So the list is read from its end, and only as far as trusted proxies wrote it.
 */
export function clientAddress(
  remoteAddress: string,
  headers: IncomingHttpHeaders,
  trustedProxies: readonly string[] = [],
): string {
  const forwarded = String(headers["x-forwarded-for"] ?? "").split(",");
  let address = remoteAddress;
  while (trustedProxies.includes(address)) {
    // `isIP` accepts a zone of any length, even with colons. It has a meaning only at the proxy.
    const before = (forwarded.pop() ?? "").split("%", 1)[0]!.trim();
    if (isIP(before) === 0) break;
    address = plainAddress(before);
  }
  return address;
}
