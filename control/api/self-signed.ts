import { createHash, type KeyObject, sign } from "node:crypto";
import { ipv6Groups } from "../../brick/rpc/ip-address.ts";

/**
 * Builds X.509 certificates (RFC 5280) that are signed by their own key. It is pure:
 * times and random bytes are arguments.
 */

export interface SelfSigned {
  /** An elliptic curve key, P-256. */
  readonly keys: { readonly publicKey: KeyObject; readonly privateKey: KeyObject };
  /** Host names and IP addresses that it is for. */
  readonly names: readonly string[];
  readonly serial: Buffer;
  readonly fromMs: number;
  readonly untilMs: number;
  /** Its place in a chain of two with one key (certificate.ts). Absent if it stands alone. */
  readonly place?: "root" | "leaf";
}

export const rootName = "END storage cluster root";
const serverName = "END storage cluster";

/** Returns PEM text. */
export function selfSignedCertificate(wanted: SelfSigned): string {
  const { privateKey } = wanted.keys;
  const body = certificateBody(wanted);
  const signature = sign("sha256", body, privateKey);
  const whole = sequence(body, sequence(oid.ecdsaWithSha256), bits(signature));
  const lines = whole.toString("base64").match(/.{1,64}/g)!;
  return ["-----BEGIN CERTIFICATE-----", ...lines, "-----END CERTIFICATE-----", ""].join("\n");
}

/** RFC 5280 §4.1, TBSCertificate. */
function certificateBody({ keys, names, serial, fromMs, untilMs, place }: SelfSigned): Buffer {
  const publicKey = keys.publicKey.export({ type: "spki", format: "der" });
  const nameOf = (isRoot: boolean) =>
    sequence(set(sequence(oid.commonName, text(isRoot ? rootName : serverName))));
  return sequence(
    tagged(0xa0, integer(Buffer.from([2]))),
    integer(serial),
    sequence(oid.ecdsaWithSha256),
    nameOf(place !== undefined),
    sequence(time(fromMs), time(untilMs)),
    nameOf(place === "root"),
    publicKey,
    tagged(0xa3, sequence(...extensions(names, publicKey, place))),
  );
}

/** The extensions that browsers require of a trusted certificate (RFC 5280 §4.2.1). */
function extensions(
  names: readonly string[],
  publicKey: Buffer,
  place: SelfSigned["place"],
): Buffer[] {
  const keyId = createHash("sha256").update(publicKey).digest().subarray(0, 20);
  // Only a root is a CA. Trust in any other does not extend to what else its key signs.
  const authority = place === "root" ? [yes, integer(Buffer.of(0))] : [];
  return [
    sequence(oid.basicConstraints, critical, octets(sequence(...authority))),
    sequence(oid.subjectKeyIdentifier, octets(octets(keyId))),
    sequence(oid.extendedKeyUsage, octets(sequence(oid.serverAuth))),
    place === "root" && sequence(oid.keyUsage, critical, octets(keyCertSign)),
    place === "leaf" && sequence(oid.authorityKeyIdentifier, octets(sequence(tagged(0x80, keyId)))),
    names.length > 0 && sequence(oid.subjectAltName, octets(sequence(...names.map(generalName)))),
  ].filter((extension) => extension !== false);
}

/** Encodes a subject alternative name: a DNS name or an IP address (RFC 5280 §4.2.1.6). */
function generalName(name: string): Buffer {
  if (/^\d+(?:\.\d+){3}$/.test(name)) {
    return tagged(0x87, Buffer.from(name.split(".").map(Number)));
  }
  return name.includes(":") ? tagged(0x87, address(name)) : tagged(0x82, Buffer.from(name));
}

/** The 16 bytes of an IPv6 address. */
function address(name: string): Buffer {
  // URL rejects invalid addresses, and rewrites an embedded IPv4 part in hex.
  const { hostname } = new URL(`http://[${name}]`);
  const groups = ipv6Groups(hostname.slice(1, -1)).map((group) => Number.parseInt(group, 16));
  return Buffer.from(groups.flatMap((group) => [group >> 8, group & 0xff]));
}

// Distinguished Encoding Rules, ITU-T X.690: a tag, a length, and the value.

function tagged(tag: number, ...parts: Buffer[]): Buffer {
  const value = Buffer.concat(parts);
  const { length } = value;
  if (length < 0x80) return Buffer.concat([Buffer.from([tag, length]), value]);
  const bytes = length < 0x100 ? [length] : [length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tag, 0x80 | bytes.length, ...bytes]), value]);
}

const sequence = (...parts: Buffer[]) => tagged(0x30, ...parts);
const set = (...parts: Buffer[]) => tagged(0x31, ...parts);
const octets = (value: Buffer) => tagged(0x04, value);
const text = (value: string) => tagged(0x0c, Buffer.from(value, "utf8"));
const bits = (value: Buffer) => tagged(0x03, Buffer.from([0]), value);
const yes = tagged(0x01, Buffer.from([0xff]));
const critical = yes;
/** Bit 5 of KeyUsage, and two unused bits (RFC 5280 §4.2.1.3). */
const keyCertSign = tagged(0x03, Buffer.from([2, 0x04]));

/** Encodes a positive integer: no leading zero bytes, except one to clear the sign bit. */
function integer(value: Buffer): Buffer {
  let at = 0;
  while (at < value.length - 1 && value[at] === 0) at += 1;
  const digits = value.subarray(at);
  return tagged(0x02, digits[0]! < 0x80 ? digits : Buffer.concat([Buffer.from([0]), digits]));
}

/** Encodes a time, with a two-digit year up to 2049 and four digits after (RFC 5280 §4.1.2.5). */
function time(ms: number): Buffer {
  const whole = new Date(ms).toISOString().replace(/\.\d+|[-:T]/g, "");
  return whole < "2050"
    ? tagged(0x17, Buffer.from(whole.slice(2)))
    : tagged(0x18, Buffer.from(whole));
}

const oid = {
  ecdsaWithSha256: Buffer.from("06082a8648ce3d040302", "hex"),
  commonName: Buffer.from("0603550403", "hex"),
  basicConstraints: Buffer.from("0603551d13", "hex"),
  subjectKeyIdentifier: Buffer.from("0603551d0e", "hex"),
  authorityKeyIdentifier: Buffer.from("0603551d23", "hex"),
  keyUsage: Buffer.from("0603551d0f", "hex"),
  extendedKeyUsage: Buffer.from("0603551d25", "hex"),
  subjectAltName: Buffer.from("0603551d11", "hex"),
  serverAuth: Buffer.from("06082b06010505070301", "hex"),
} as const;
