import type { DeviceClass } from "../../../brick/cluster/brick-reports.ts";
import type { WholeDisk } from "../../linux/mounts.ts";

/** Linux says that a disk rotates unless the disk denies it, which virtual ones rarely do. */
const virtualName = /^(?:vd|xvd|loop|nbd|rbd)/;
const virtualProduct = /QEMU|VMware|VBOX|Virtual|Google|BHYVE|NUTANIX|BlockVolume|LIO-ORG/i;

/** The class of the disks under a folder. Undefined if they differ, as with a cache on flash. */
export function deviceClassOf(disks: readonly WholeDisk[]): DeviceClass | undefined {
  const classes = disks.map(({ name, vendor, model, rotational }) => {
    if (rotational === "0") return "ssd";
    const isVirtual = virtualName.test(name) || virtualProduct.test(`${vendor} ${model}`);
    return rotational === "1" && !isVirtual ? "hdd" : undefined;
  });
  return new Set(classes).size === 1 ? classes[0] : undefined;
}
