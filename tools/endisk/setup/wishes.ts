import type { DeviceClass } from "../../../brick/cluster/brick-reports.ts";
import { isSameHost, parseAddress, readAddress } from "../../../brick/rpc/address.ts";
import { failureDomain } from "../../../control/state/values.ts";
import { configuredOptions } from "../command-line/configuration.ts";
import {
  capacitySchema,
  deviceClassSchema,
  isWord,
  parseOption,
  parseOptional,
  reachedAddressSchema,
  UsageError,
  withDefaultPort,
} from "../command-line/options.ts";
import { defaultPorts } from "./addresses-io.ts";

/** Each option of `endisk setup` takes effect, on new bricks and on old ones, or is refused. */

export interface SetupOptions {
  join?: string;
  tokenFile?: string;
  recoveryKeyFile?: string;
  address?: string;
  portal?: string;
  capacity?: string;
  domain?: string;
  deviceClass?: string;
  peer?: string[];
  spare?: true;
  witness?: true;
}

/** The checked options of `endisk setup`. Null stands for one that was not given. */
export interface Wishes {
  /** Hosts, without ports. */
  readonly address: string | null;
  readonly portal: string | null;
  readonly capacityBytes: number | null;
  readonly domain: string | null;
  readonly deviceClass: DeviceClass | "auto" | null;
  readonly peers: readonly string[];
  readonly spare?: boolean;
  readonly witness?: boolean;
}

/** @throws UsageError for a wrong value. */
export function wishesOf(options: SetupOptions): Wishes {
  return {
    ...options,
    address: hostOf("--address", options.address),
    portal: hostOf("--portal", options.portal),
    capacityBytes: parseOptional("--capacity", options.capacity, capacitySchema),
    domain: parseOptional("--domain", options.domain, failureDomain),
    deviceClass: parseOptional("--device-class", options.deviceClass, deviceClassSchema),
    peers: (options.peer ?? []).map((peer) => withPort("--peer", peer, defaultPorts.listen)),
  };
}

/** Parses HOST:PORT, or a host alone. */
export function withPort(option: string, given: string, port: number): string {
  return parseOption(option, withDefaultPort(given, port), reachedAddressSchema);
}

function hostOf(option: string, given: string | undefined): string | null {
  if (given === undefined) return null;
  const { host, port } = parseAddress(withPort(option, given, 1));
  if (port === 1) return host;
  throw new UsageError(`${option} ${given}: give ${host} alone; endisk.conf can set other ports`);
}

/** @throws UsageError if the configuration `file` has another value than an option. */
export function refuseOverridden(
  options: SetupOptions,
  folder: string,
  file: { path: string; text: string },
): void {
  const configured = configuredOptions(file, folder);
  const { address, portal, capacityBytes, domain, deviceClass } = wishesOf(options);
  const isAt = (host: string | null) => (value: string) =>
    isSameHost(readAddress(value)?.host ?? value, host!);
  const overridingKeys = [
    ["address", "listen", isAt(address)],
    ["portal", "portal", isAt(portal)],
    [
      "capacity",
      "capacity",
      (value: string) => capacitySchema.safeParse(value).data === capacityBytes,
    ],
    ["domain", "domain", (value: string) => value === domain],
    ["deviceClass", "deviceClass", (value: string) => isWord(value, deviceClass ?? "")],
  ] as const;
  for (const [option, key, agrees] of overridingKeys) {
    const [given, value] = [options[option], configured[key]?.toString()];
    if (given === undefined || value === undefined || agrees(value)) continue;
    const why = `${file.path} has "${dashed(key)} = ${value}" for ${folder}, which would override it`;
    throw new UsageError(`--${dashed(option)} ${given}: ${why}; change or remove that line`);
  }
}

const dashed = (name: string) => name.replaceAll(/[A-Z]/g, "-$&").toLowerCase();
