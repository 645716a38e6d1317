import { MiB } from "../../../brick/sizes.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import type { Claim } from "./claim-labels.ts";

/** A PersistentVolume and its claim. Each names the other, so neither can bind to a third. */
export function manifestsOf(
  volume: Volume,
  claim: Claim,
  { driver, isRetained }: { driver: string; isRetained: boolean },
): object[] {
  const { namespace, name, format, accessModes, mountOptions, volumeClass } = claim;
  const size = { storage: `${volume.sizeBytes / MiB}Mi` };
  // Kubernetes would refuse the claim's own manifest later if that asked for less, as 400M does.
  const isAsRequested = Math.ceil(claim.requestBytes / MiB) * MiB === volume.sizeBytes;
  const requests = isAsRequested ? { storage: String(claim.requestBytes) } : size;
  const common = {
    accessModes,
    volumeMode: format === "block" ? "Block" : "Filesystem",
    storageClassName: volumeClass.className,
  };
  // The provisioner deletes only the volumes that have this annotation.
  const annotations = { "pv.kubernetes.io/provisioned-by": driver };
  return [
    {
      apiVersion: "v1",
      kind: "PersistentVolume",
      metadata: { name: volume.name, annotations },
      spec: {
        ...common,
        capacity: size,
        claimRef: { namespace, name },
        mountOptions,
        persistentVolumeReclaimPolicy: isRetained
          ? "Retain"
          : (volumeClass.reclaimPolicy ?? "Retain"),
        csi: { driver, volumeHandle: volume.uuid, ...(format !== "block" && { fsType: format }) },
      },
    },
    {
      apiVersion: "v1",
      kind: "PersistentVolumeClaim",
      metadata: { namespace, name },
      spec: { ...common, volumeName: volume.name, resources: { requests } },
    },
  ];
}
