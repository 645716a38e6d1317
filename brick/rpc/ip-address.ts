/** Removes the "::ffff:" that a dual-stack socket puts before IPv4 addresses. */
export function plainAddress(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)/i, "");
}

export function isLoopbackAddress(address: string): boolean {
  return address === "::1" || plainAddress(address).startsWith("127.");
}

/** An IPv4 address, or the /64 prefix of an IPv6 address, because one machine may own a /64. */
export function networkOf(address: string): string {
  return address.includes(":") ? ipv6Groups(address).slice(0, 4).join(":") : address;
}

/** The /24 of an IPv4 address or the /48 of an IPv6 address: what one site commonly owns. */
export function siteOf(address: string): string {
  if (address.includes(":")) return ipv6Groups(address).slice(0, 3).join(":");
  const site = address.split(".", 3).join(".");
  // Every local user can connect from all of 127.0.0.0/8, so its unusual addresses are one site.
  return site.startsWith("127.") && site !== "127.0.0" ? "127" : site;
}

/** Splits an IPv6 address into its eight groups, and expands "::". */
export function ipv6Groups(address: string): string[] {
  const groupsOf = (part = "") => part.split(":").filter((group) => group !== "");
  const [before, after] = address.split("::").map(groupsOf) as [string[], string[]?];
  const behind = after ?? [];
  const zeros = new Array<string>(8 - before.length - behind.length).fill("0");
  return [...before, ...zeros, ...behind];
}
