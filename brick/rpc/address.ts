/** Where a brick listens or is reached: "HOST:PORT" or "[IPV6]:PORT". */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Throws if the text does not have this form. */
export function parseAddress(text: string): Address {
  const address = readAddress(text);
  if (address === null) {
    throw new RangeError(`the address "${text}" is not of the form HOST:PORT`);
  }
  return address;
}

const addressCharactersMax = 255;

/** null if the text does not have this form. An IPv6 address may have a zone: fe80::1%eth0. */
export function readAddress(text: string): Address | null {
  const [, bracketed, plain, digits] =
    /^(?:\[([0-9A-Fa-f:.]+(?:%[\w.-]+)?)\]|([\w.-]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = bracketed ?? plain;
  const port = Number(digits);
  const isRight = host !== undefined && port <= 65_535 && text.length <= addressCharactersMax;
  return isRight ? { host, port } : null;
}

export function addressText({ host, port }: Address): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/**
 * Whether the host means every address of its machine, in any spelling ("0.0.0.0", "::", "0"). A
 * brick can listen there, but no other machine can reach it by that name.
 */
export function isWildcard(host: string): boolean {
  return ["0.0.0.0", "[::]", "[::ffff:0:0]"].includes(canonicalHost(host));
}

/** Whether both spell one name or address, as "fd00::1" and "FD00:0::1" do. */
export function isSameHost(a: string, b: string): boolean {
  return canonicalHost(a) === canonicalHost(b);
}

function canonicalHost(host: string): string {
  const url = `http://${host.includes(":") ? `[${host}]` : host}`;
  return URL.canParse(url) ? new URL(url).hostname : host;
}

/** Replaces a wildcard host with `host`; returns other addresses unchanged. */
export function withHostFor(address: string, host: string): string {
  const { host: given, port } = parseAddress(address);
  return isWildcard(given) ? addressText({ host, port }) : address;
}

/** Whether only this machine can connect to the address. */
export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || /^127(?:\.\d{1,3}){3}$/.test(host);
}
