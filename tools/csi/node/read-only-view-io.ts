import {
  type HostMachine,
  namesAt,
  sizeBytesOf,
  textAt,
} from "../../linux/attach/host-machine-io.ts";
import type { MultipathMap } from "../../linux/attach/multipath-map-io.ts";
import { outputOf } from "../../linux/run-program-io.ts";

/**
 * A read-only mount of a device node does not stop writes to the device, and another pod may need
 * the map itself writable. So a pod that may only read gets a read-only device on top of the map.
 */

const nameOf = (wwn: string) => `endisk-read-only-${wwn}`;

/** Returns its block device, such as "dm-1". */
export function findReadOnlyView(host: HostMachine, wwn: string): string | undefined {
  return namesAt(host, "/sys/block").find(
    (name) => textAt(host, `/sys/block/${name}/dm/name`) === nameOf(wwn),
  );
}

/** Makes the view, or gives it the map's present size. Returns its block device. */
export async function makeReadOnlyView(host: HostMachine, wwn: string, map: MultipathMap) {
  const dmsetup = (verb: string, ...args: string[]) =>
    outputOf(host.run, "dmsetup", [verb, nameOf(wwn), ...args]);
  const sizeBytes = sizeBytesOf(host, map.blockDevice);
  const table = ["--readonly", "--table", `0 ${sizeBytes / 512} linear /dev/${map.blockDevice} 0`];
  const view = findReadOnlyView(host, wwn);
  if (view === undefined) await dmsetup("create", ...table);
  else if (sizeBytesOf(host, view) !== sizeBytes) {
    await dmsetup("reload", ...table);
    await dmsetup("resume");
  }
  return view ?? findReadOnlyView(host, wwn)!;
}

/** Throws if the view is open. */
export async function removeReadOnlyView(host: HostMachine, wwn: string): Promise<void> {
  if (findReadOnlyView(host, wwn) === undefined) return;
  await outputOf(host.run, "dmsetup", ["remove", "--retry", nameOf(wwn)]);
}
