import { once } from "node:events";
import { dirname, resolve } from "node:path";
import type { Command } from "commander";
import { z } from "zod";
import { multipathConfigPath } from "../../../control/api/hosts/multipath-config.ts";
import type { Offer } from "../../csi/server-io.ts";
import { isWord, parseOption, parseOptional } from "../command-line/options.ts";
import { sayLine } from "../command-line/output-io.ts";
import { durationSchema } from "../command-line/time-options.ts";
import { saveCompiledCode } from "../runtime/compiled-code-io.js";

/** The CSI driver. Its code and gRPC are imported on demand, so that bricks never load them. */

interface DriverOptions {
  endpoint?: string;
  driverName: string;
}

/** sun_path in unix(7) has 108 bytes, with the final zero. */
const socketPathBytesMax = 107;

const endpointSchema = z
  .string()
  .regex(/^unix:\/\/\/./, "is not a Unix socket: write it as in unix:///csi/csi.sock")
  .transform((text) => text.slice("unix://".length))
  .refine(
    (path) => Buffer.byteLength(path) <= socketPathBytesMax,
    `is too long: a socket's path has at most ${socketPathBytesMax} bytes`,
  );

export const driverNameSchema = z
  .string()
  .regex(
    /^[a-z0-9](?:[a-z0-9.-]{0,61}[a-z0-9])?$/,
    "is not a driver's name: a domain name of at most 63 characters, as in csi.endisk.io",
  );

interface NodeOptions extends DriverOptions {
  apiFile?: string;
  nodeName?: string;
  state?: string;
  kubeletDir?: string;
  trimEvery: string;
  programPath: string;
  multipathDir: string;
}

const nodeNameSchema = z
  .string()
  .regex(/^[a-z0-9][a-z0-9.-]{0,252}$/, "is not a node's name: it has only a-z, 0-9, '-' and '.'");

const folderSchema = z
  .string()
  .regex(/^\/./, "is not an absolute path")
  .transform((path) => resolve(path));

const programPathSchema = z
  .string()
  .regex(/^\/[^:]*(?::\/[^:]*)*$/, "is not a list of absolute paths, as in /opt/bin:/opt/sbin");

const trimEverySchema = durationSchema.refine((ms) => ms >= 1000, "is less than 1s; or write off");

export function addCsi(endisk: Command): void {
  const csi = endisk.command("csi");
  addNode(csi);
  withDriverOptions(csi.command("controller"))
    .description("Create, grow, snapshot, publish and delete volumes for Kubernetes")
    .option(
      "--credentials <DIR>",
      "folder with the files `token` (an operator of one project), `ca.crt` and `api` (required)",
    )
    .option("--api <HOST:PORT,...>", "API addresses of bricks (default: those in the file `api`)")
    .option(
      "--failover-after <DURATION>",
      "fence a node that is unreachable for so long, and move its pods (default: never)",
    )
    .action(runController);
}

type ControllerOptions = DriverOptions &
  Partial<Record<"credentials" | "api" | "failoverAfter", string>>;

async function runController(options: ControllerOptions) {
  const folder = parseOption("--credentials", options.credentials, z.string().min(1, "is empty"));
  const { addressList, clusterAt } = await import("../../csi/controller/credentials-io.ts");
  const { controllerOffers } = await import("../../csi/controller/controller.ts");
  const addresses = parseOptional("--api", options.api, addressList);
  const afterMs = parseOptional("--failover-after", options.failoverAfter, durationSchema);
  const connect = clusterAt(folder, addresses);
  if (afterMs !== null) {
    const { movePodsOffDeadNodes } = await import("../../csi/controller/pod-failover-io.ts");
    void movePodsOffDeadNodes({ ...parseDriverOptions(options), afterMs, connect, log });
  }
  await runDriver(options, controllerOffers(connect));
}

function addNode(csi: Command): void {
  withDriverOptions(csi.command("node"))
    .description("Connect, format, mount and expand the volumes of this node's pods")
    .option("--node-name <NAME>", "this node's name in Kubernetes (required)")
    .option("--api-file <FILE>", "file with the bricks' API addresses, in case they all change")
    .option("--state <DIR>", "folder for the node's key and its volumes' records (required)")
    .option("--kubelet-dir <DIR>", "register with the kubelet that has this folder")
    .option("--trim-every <DURATION>", "how often each file system is trimmed, or off", "1d")
    .option(
      "--program-path <DIR:...>",
      "the node's folders to search for programs before PATH",
      "/usr/local/sbin:/run/current-system/sw/bin",
    )
    .option(
      "--multipath-dir <DIR>",
      "the node's folder from which multipath reads further settings",
      dirname(multipathConfigPath),
    )
    .action(async (options: NodeOptions) => {
      const { socketPath: endpoint, driverName } = parseDriverOptions(options);
      const name = parseOption("--node-name", options.nodeName, nodeNameSchema);
      const stateFolder = parseOption("--state", options.state, folderSchema);
      const kubeletFolder = parseOptional("--kubelet-dir", options.kubeletDir, folderSchema);
      const period = isWord(options.trimEvery, "off") ? undefined : options.trimEvery;
      const trimEveryMs = parseOptional("--trim-every", period, trimEverySchema);
      const programPath = parseOption("--program-path", options.programPath, programPathSchema);
      const multipathFolder = parseOption("--multipath-dir", options.multipathDir, folderSchema);
      const { nodeHost } = await import("../../csi/node/node-host-io.ts");
      const { openNode } = await import("../../csi/node/node-state-io.ts");
      const { checkNode, startNodePlugin } = await import("../../csi/node/node-plugin.ts");
      const { stayRegistered } = await import("../../csi/node/registration-io.ts");
      const host = nodeHost({ programPath, multipathFolder });
      const deps = openNode(name, { host, stateFolder, trimEveryMs, log });
      await checkNode(deps);
      const plugin = startNodePlugin({ ...deps, apiFile: options.apiFile }, kubeletFolder);
      if (kubeletFolder === null) return runDriver(options, [plugin]);
      const register = () => stayRegistered({ kubeletFolder, driverName, endpoint }, log);
      return runDriver(options, [plugin], register);
    });
}

function withDriverOptions(command: Command): Command {
  return withDriverName(
    command.option(
      "--endpoint <URL>",
      "socket to listen on, as in unix:///csi/csi.sock (required)",
    ),
  );
}

export function withDriverName(command: Command): Command {
  return command.option(
    "--driver-name <NAME>",
    "the provisioner that StorageClasses name",
    "csi.endisk.io",
  );
}

function log(line: string): void {
  sayLine(line, process.stderr);
}

function parseDriverOptions({ endpoint, driverName }: DriverOptions) {
  return {
    socketPath: parseOption("--endpoint", endpoint, endpointSchema),
    driverName: parseOption("--driver-name", driverName, driverNameSchema),
  };
}

/** Serves the Identity service and `offers`, and then runs `beside`, until a signal comes. */
async function runDriver(
  options: DriverOptions,
  offers: readonly Offer[],
  beside?: () => Promise<never>,
): Promise<never> {
  const { socketPath, driverName } = parseDriverOptions(options);
  const { serve } = await import("../../csi/server-io.ts");
  const { identityOffer } = await import("../../csi/identity.ts");
  const server = await serve(socketPath, [identityOffer(driverName), ...offers], log);
  const signals = ["SIGINT", "SIGTERM"].map((signal) => once(process, signal));
  log(`driver ${driverName} listens at ${socketPath}`);
  saveCompiledCode();
  await Promise.race(beside ? [...signals, beside()] : signals);
  await server.close();
  // A call that was cut off may still be waiting.
  process.exit(0);
}
