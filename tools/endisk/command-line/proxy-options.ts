import { SocketAddress } from "node:net";
import { z } from "zod";
import { plainAddress } from "../../../brick/rpc/ip-address.ts";
import { parseOption, parseOptional } from "./options.ts";

/** The options of `endisk brick` and `endisk up` for a reverse proxy before the API port. */

export interface ReverseProxy {
  /** Where browsers reach the dashboard. Its path ends in a slash. */
  readonly publicUrl: URL | undefined;
  /** The IP addresses of the proxies, written as sockets report them. */
  readonly trusted: readonly string[];
}

export interface ProxyOptions {
  publicUrl?: string;
  trustedProxy?: string[];
}

export const publicUrlOption = [
  "--public-url <URL>",
  "https address of the dashboard behind a reverse proxy; repeat it at every start",
] as const;

export const trustedProxyOption = [
  "--trusted-proxy <IP...>",
  "reverse proxies whose X-Forwarded-For names the client; repeat it at every start",
] as const;

const publicUrlSchema = z
  .string()
  .refine(
    (text) => /^https:\/\/[^@?#]+$/.test(text) && URL.canParse(text),
    "is not an https address without a query, such as https://storage.example.org/end/",
  )
  .transform((text) => new URL(text.endsWith("/") ? text : `${text}/`));

const proxySchema = z
  .string()
  .refine(
    (text) => z.union([z.ipv4(), z.ipv6()]).safeParse(text).success,
    "is not an IP address, such as 10.0.0.9",
  )
  .transform((address) => {
    const family = address.includes(":") ? "ipv6" : "ipv4";
    return plainAddress(new SocketAddress({ address, family }).address);
  });

export function reverseProxyOf({ publicUrl, trustedProxy = [] }: ProxyOptions): ReverseProxy {
  return {
    publicUrl: parseOptional("--public-url", publicUrl, publicUrlSchema) ?? undefined,
    trusted: trustedProxy.map((text) => parseOption("--trusted-proxy", text, proxySchema)),
  };
}

/** The arguments that give a brick these settings. */
export function proxyArgs({ publicUrl, trusted }: ReverseProxy): string[] {
  const args = trusted.flatMap((address) => ["--trusted-proxy", address]);
  return publicUrl === undefined ? args : [...args, "--public-url", publicUrl.href];
}
