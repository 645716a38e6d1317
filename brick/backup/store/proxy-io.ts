import type { ProxyEnv } from "node:http";
import { BlockList, isIP } from "node:net";

/**
 * Node.js follows HTTPS_PROXY, HTTP_PROXY and NO_PROXY, but silently ignores forms that curl and Go
 * accept: a proxy without a scheme, and in NO_PROXY a CIDR range or a domain without a leading dot.
 */

/** This process's proxy settings for requests to one host, in the forms that Node.js knows. */
export function proxyEnvFor(origin: string): ProxyEnv {
  const setting = (name: string) => process.env[name] || process.env[name.toUpperCase()] || "";
  const host = new URL(origin).hostname.replace(/^\[|\]$/g, "");
  const exceptions = setting("no_proxy").toLowerCase();
  if (exceptions.match(/[^\s,]+/g)?.some((entry) => covers(entry, host))) return {};
  const proxyIn = (name: string) =>
    setting(name)
      .trim()
      .replace(/^(?!$|\w+:\/\/)/, "http://");
  return {
    http_proxy: proxyIn("http_proxy"),
    https_proxy: proxyIn("https_proxy"),
    no_proxy: exceptions,
  };
}

function covers(entry: string, host: string): boolean {
  if (isIP(host) === 0) return `.${host}`.endsWith(`.${entry.replace(/^\*?\./, "")}`);
  const [family, bitsMax] = isIP(host) === 4 ? (["ipv4", 32] as const) : (["ipv6", 128] as const);
  const [, network = "", bits = bitsMax] = /^\[?([^\]/]+)\]?(?:\/(\d+))?$/.exec(entry) ?? [];
  if (isIP(network) !== isIP(host) || Number(bits) > bitsMax) return false;
  const range = new BlockList();
  range.addSubnet(network, Number(bits), family);
  return range.check(host, family);
}
