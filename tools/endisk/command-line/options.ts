import { BlockList } from "node:net";
import { networkInterfaces } from "node:os";
import { z } from "zod";
import { deviceClasses } from "../../../brick/cluster/brick-reports.ts";
import { canonicalName, iscsiNameBytesMax } from "../../../brick/logical-unit/iscsi-name.ts";
import { machineMemoryBytes } from "../../../brick/memory/machine-memory-io.ts";
import {
  memoryBytesMax,
  memoryBytesMin,
  memoryBytesOn,
} from "../../../brick/memory/memory-budget.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { logLevels } from "../../../brick/platform/log-levels.ts";
import {
  type Address,
  addressText,
  isWildcard,
  parseAddress,
  readAddress,
} from "../../../brick/rpc/address.ts";
import { MiB, volumeBytesMax, volumeBytesStep } from "../../../brick/sizes.ts";
import { parseWithChoices } from "../../../control/input/read-choice.ts";
import { type Reading, readMultiple } from "../../../control/input/read-number.ts";
import { readRate, readSize } from "../../../control/input/read-size.ts";
import { lunMax } from "../../../control/state/hosts/access-schema.ts";
import {
  address,
  bandwidthLimit,
  copiesMax,
  iopsLimit,
  joinTokenUsesMax,
  reachableAddress,
  tokenValidMsMax,
  volumeName,
} from "../../../control/state/values.ts";

/**
 * Parsers for the values of command line options. Each error names the option, the value and what
 * would be valid.
 */

/** A wrong option or argument; exit code `usage`. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** Makes the schema of an option from a reader of control/input/. */
export function schemaOf<Value>(read: (text: string) => Reading<Value>) {
  return z.string().transform((text, context) => {
    const reading = read(text);
    if (reading.fault === undefined) return reading.value;
    context.addIssue({ code: "custom", message: reading.fault });
    return z.NEVER;
  });
}

const bytesSchema = z
  .number()
  .max(volumeBytesMax, `is above the largest size, ${sizeText(volumeBytesMax)}`);

/** Parses a size: "1TiB", "512 MiB", "1.5GiB", "1048576". */
export const sizeSchema = schemaOf(readSize).pipe(bytesSchema);

/** Parses a rate in bytes per second: "20MiB", "20MiB/s" or "100Mbit". */
export const rateSchema = schemaOf(readRate).pipe(bytesSchema);

/** Whether an option has a word, such as "none", in place of a value. */
export function isWord(given: string | undefined, word: string): boolean {
  return given?.trim().toLowerCase() === word;
}

/** Limits on IOPS and bandwidth. "none" becomes 0. */
export const iopsLimitSchema = schemaOf((text) =>
  isWord(text, "none") ? { value: 0 } : readMultiple(text, 1, "is not a whole number, or none"),
).pipe(iopsLimit);
export const bandwidthLimitSchema = schemaOf((text) =>
  isWord(text, "none") ? { value: 0 } : readRate(text),
).pipe(bandwidthLimit);

/** Parses a percentage into a fraction: "5%" becomes 0.05. */
export const shareSchema = z
  .string()
  .regex(/^\d{1,3}(?:\.\d{1,3})?%$/, "is not a share: write it as in 5%")
  .transform((text) => Number(text.slice(0, -1)) / 100)
  .refine((share) => share > 0 && share <= 1, "must be above 0% and at most 100%");

/** Parses a volume size and rounds it up to whole MiB, as is needed for "10GB". */
export const volumeSizeSchema = sizeSchema
  .refine((bytes) => bytes >= volumeBytesStep, "is below the smallest volume, 1MiB")
  .transform((bytes) => Math.ceil(bytes / volumeBytesStep) * volumeBytesStep);

/** Parses a volume size; calls `note` if it was rounded. */
export function volumeSizeOption(
  what: string,
  given: string | undefined,
  note: (text: string) => void,
): number {
  const sizeBytes = parseOption(what, given, volumeSizeSchema);
  if (parseOption(what, given, sizeSchema) !== sizeBytes) {
    note(`${given} is rounded up to ${sizeBytes / MiB}MiB: volumes are whole MiB`);
  }
  return sizeBytes;
}

export const brickCapacityMin = 256 * MiB;

export const capacitySchema = sizeSchema.superRefine((bytes, context) => {
  if (bytes < brickCapacityMin) {
    context.addIssue({ code: "custom", message: "is below the smallest brick, 256MiB" });
  }
});

/** Parses HOST:PORT, such as "127.0.0.1:3260", "brick1.example:3260" or "[::1]:3260". */
export const endpointSchema = address.transform((text) => readAddress(text)!);
/** Like `endpointSchema`, but refuses wildcards, because other machines connect to the address. */
export const reachedEndpointSchema = reachableAddress.transform((text) => readAddress(text)!);

/** The addresses at which other machines may reach this one: those of IPv4, if it has any. */
export function outerHosts(): { host: string; device: string }[] {
  const outer = Object.entries(networkInterfaces()).flatMap(([device, found = []]) =>
    found
      .filter(({ internal, address }) => !internal && !address.startsWith("fe80"))
      .map(({ address }) => ({ host: address, device })),
  );
  const ipv4 = outer.filter(({ host }) => !host.includes(":"));
  return ipv4.length > 0 ? ipv4 : outer;
}

/** Turns SUBNET:PORT into this machine's address in that subnet. Other text stays as it is. */
export const subnetSchema = z.string().transform((text, context) => {
  const [, base, bits, port] = /^\[?([^/]+)\/(\d+)\]?:(\d+)$/.exec(text) ?? [];
  if (!z.union([z.cidrv4(), z.cidrv6()]).safeParse(`${base}/${bits}`).success) return text;
  const family = base!.includes(":") ? "ipv6" : "ipv4";
  const subnet = new BlockList();
  subnet.addSubnet(base!, Number(bits), family);
  const own = Object.values(networkInterfaces()).flatMap((found = []) => found);
  const host = own.find(({ address }) => subnet.check(address, family))?.address;
  if (host !== undefined) return addressText({ host, port: Number(port) });
  const hosts = outerHosts().map((outer) => outer.host);
  context.addIssue(`has no address of this machine, which has ${hosts.join(", ") || "none"}`);
  return z.NEVER;
});

/** The first of `outerHosts`; null if there is none. */
export function outerHost(): string | null {
  return outerHosts()[0]?.host ?? null;
}

/** The same host, with the port increased by `by`. */
export function endpointAfter(endpoint: Address, by: number): Address {
  return { host: endpoint.host, port: endpoint.port + by };
}

/** Turns a listening address into one to connect to locally: a wildcard becomes loopback. */
export function endpointHere({ host, port }: Address): Address {
  if (!isWildcard(host)) return { host, port };
  return { host: host.includes(":") ? "::1" : "127.0.0.1", port };
}

export function addressHere(text: string): string {
  return addressText(endpointHere(parseAddress(text)));
}

export const apiPortDefault = 3280;

/** Adds `port` to a host that has none. An IPv6 address may come without brackets. */
export function withDefaultPort(given: string, port: number): string {
  const whole = [given, `${given}:${port}`, `[${given}]:${port}`];
  return whole.find((candidate) => readAddress(candidate) !== null) ?? given;
}

/** Like the endpoint schemas, but these return normalised text. */
export const addressSchema = endpointSchema.transform(addressText);
export const reachedAddressSchema = reachedEndpointSchema.transform(addressText);

/** Parses an iSCSI initiator name into the canonical form that the cluster compares. */
export const initiatorNameSchema = z.string().transform((text, context) => {
  const name = canonicalName(text.trim());
  if (name !== undefined) return name;
  context.addIssue({
    code: "custom",
    message: `is not an iSCSI name: iqn.YYYY-MM.DOMAIN:NAME, eui. and 16 hex digits, or naa. and 16 or 32; at most ${iscsiNameBytesMax} bytes`,
  });
  return z.NEVER;
});

/** Parses a volume given as NAME:SIZE, such as "disk0:1TiB". */
export function volumeSpecOption(
  what: string,
  given: string,
  note: (text: string) => void,
): { name: string; sizeBytes: number } {
  const colon = given.indexOf(":");
  if (colon < 1) {
    throw new UsageError(`${what} ${JSON.stringify(given)} is not NAME:SIZE, as in disk0:1TiB`);
  }
  const name = parseOption(`${what}: NAME`, given.slice(0, colon), volumeName);
  return { name, sizeBytes: volumeSizeOption(`${what}: SIZE`, given.slice(colon + 1), note) };
}

export function wholeNumberSchema(min: number, max: number) {
  return z
    .string()
    .trim()
    .regex(/^\d{1,9}$/, `is not a whole number from ${min} to ${max}`)
    .transform(Number)
    .refine((value) => value >= min && value <= max, `must be from ${min} to ${max}`);
}

/** Memory budget of a brick's process. */
const memorySchema = sizeSchema
  .refine(
    (bytes) => bytes >= memoryBytesMin,
    `is too little: a brick needs ${sizeText(memoryBytesMin)} at least`,
  )
  .refine((bytes) => bytes <= memoryBytesMax, `is more than ${sizeText(memoryBytesMax)}`);

/** Parses `--memory`. Its default depends on the machine or container, and on the capacity. */
export function memoryOption(given: string | undefined, capacityBytes: () => number): number {
  if (given !== undefined) return parseOption("--memory", given, memorySchema);
  return memoryBytesOn(machineMemoryBytes(), capacityBytes());
}

/** The most bricks that `endisk up` runs on one machine. */
export const bricksMax = 16;
export const brickCountSchema = wholeNumberSchema(1, bricksMax);
export const brickNumberSchema = wholeNumberSchema(1, 65_535);
export const copiesSchema = wholeNumberSchema(1, copiesMax);
export const tokenMinutesSchema = wholeNumberSchema(1, tokenValidMsMax / 60_000);
export const tokenUsesSchema = wholeNumberSchema(1, joinTokenUsesMax);
export const switchSchema = z
  .enum(["on", "off"], { error: "must be on or off" })
  .transform((value) => value === "on");
export const deviceClassSchema = z.enum(
  [...deviceClasses, "auto"],
  "must be ssd (any flash), hdd or auto",
);
export const lunSchema = wholeNumberSchema(0, lunMax);

/** Parses one option's value; `what` is the option as the user wrote it, such as "--size". */
export function parseOption<T>(what: string, value: unknown, schema: z.ZodType<T>): T {
  const result = parseWithChoices(schema, value);
  if (result.success) return result.data;
  if (value === undefined) throw new UsageError(`${what} is missing`);
  throw new UsageError(`${what} ${JSON.stringify(value)} ${result.error.issues[0]!.message}`);
}

export function parseOptional<T>(what: string, value: unknown, schema: z.ZodType<T>): T | null {
  return value === undefined ? null : parseOption(what, value, schema);
}

export const logLevelSchema = z.enum(logLevels, "must be error, warn, info or debug");
