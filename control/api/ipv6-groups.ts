/** Splits an IPv6 address into its eight groups, and expands "::". */
export function ipv6Groups(address: string): string[] {
  const groupsOf = (part = "") => part.split(":").filter((group) => group !== "");
  const [before, after] = address.split("::").map(groupsOf) as [string[], string[]?];
  const behind = after ?? [];
  const zeros = new Array<string>(8 - before.length - behind.length).fill("0");
  return [...before, ...zeros, ...behind];
}
