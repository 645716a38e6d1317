import { z } from "zod";
import {
  closedPortsMax,
  deferredBranchesMax,
  deviceClasses,
  ports,
} from "../../../brick/cluster/brick-reports.ts";
import { brokenLinksMax } from "../../../brick/cluster/broken-links.ts";
import { linkFaults } from "../../../brick/rpc/paths.ts";
import { brickNumber, counter, id128 } from "../command-row.ts";
import { address, failureDomain, machineName, reachableAddress } from "../values.ts";

const branchList = z.array(counter).max(deferredBranchesMax).readonly();
const badLink = z.object({ peer: brickNumber, fault: z.enum(linkFaults) });
const closedPort = z.object({ peer: brickNumber, port: z.enum(ports) });

/** What a brick reports about itself. */
export const brickFacts = {
  uuid: id128,
  boot: counter,
  /** A random id for each start. It tells apart two copies of a brick with the same boot number. */
  incarnation: z.string().max(64),
  peerAddress: reachableAddress,
  portalAddress: address,
  apiAddress: reachableAddress,
  domain: failureDomain,
  machine: z.object({ name: machineName, kernel: id128 }).optional(),
  deviceClass: z.enum(deviceClasses).optional(),
  capacityBytes: counter,
};

export const spacePressure = z.object({
  reserveBytes: counter,
  storedBytes: counter,
  deadBytes: counter,
  hiddenBytes: counter,
  debtBytes: counter.optional(),
  lastSweptBytes: counter,
  short: z.boolean(),
  throttled: z.boolean(),
  reclaiming: z.boolean(),
  outOfSpace: z.boolean(),
  ignoresReleases: z.boolean().optional(),
  counting: z.boolean().optional(),
  fileSystem: z.object({ id: z.string().max(64), wantedBytes: counter }).optional(),
});

/** A brick's health since its start. `BrickHealth` explains the fields. */
export const brickHealth = z.object({
  corruptChunks: counter,
  repairPending: counter,
  deferredBranches: branchList.or(z.literal("any")).optional(),
  balanced: z.object({ goal: z.string().max(16), shardCount: counter }).optional(),
  classMoved: z.object({ upTo: counter, shardCount: counter }).optional(),
  keysLacking: counter,
  brokenLinks: z.array(brickNumber).max(brokenLinksMax).readonly(),
  badLinks: z.array(badLink).max(brokenLinksMax).readonly().optional(),
  closedPorts: z.array(closedPort).max(closedPortsMax).readonly().optional(),
  isStarved: z.boolean(),
});
