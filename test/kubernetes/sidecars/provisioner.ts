import assert from "node:assert/strict";
import type { KubeObject } from "./kube-client-io.ts";
import { bytesOf, capabilityOf, reconcile, type Sidecar } from "./sidecar-io.ts";

/** The stand-in for external-provisioner: claims become volumes, and released volumes go. */

const finalizer = "external-provisioner.volume.kubernetes.io/finalizer";

export async function runProvisioner(sidecar: Sidecar): Promise<void> {
  const { kube, csi, driver, timeoutMs } = sidecar;
  const claims = await kube.watch("persistentvolumeclaims");
  const volumes = await kube.watch("persistentvolumes");
  const classes = await kube.watch("storageclasses");
  const attachments = await kube.watch("volumeattachments");

  reconcile(sidecar, claims, async (claim) => {
    const { annotations = {}, uid, deletionTimestamp } = claim.metadata;
    if (annotations["volume.kubernetes.io/storage-provisioner"] !== driver) return;
    if (claim.spec.volumeName || deletionTimestamp || volumes.has(`pvc-${uid}`)) return;
    kube.recordEvent(claim, "Provisioning", "the volume is being created");
    const volume = await createVolume(sidecar, claim, classes.get(claim.spec.storageClassName));
    await kube.create("persistentvolumes", volume);
    kube.recordEvent(claim, "ProvisioningSucceeded", volume.metadata.name);
  });

  reconcile(sidecar, volumes, async (volume) => {
    const { spec, status, metadata } = volume;
    if (metadata.annotations?.["pv.kubernetes.io/provisioned-by"] !== driver) return;
    if (metadata.deletionTimestamp && !metadata.finalizers?.includes(finalizer)) return;
    if (status.phase !== "Released" || spec.persistentVolumeReclaimPolicy !== "Delete") return;
    const isAttached = [...attachments.values()].some(
      (attachment) => attachment.spec.source.persistentVolumeName === metadata.name,
    );
    assert.ok(!isAttached, "the volume is still attached");
    await csi.DeleteVolume({ volumeId: spec.csi.volumeHandle }, timeoutMs);
    const deleted = await kube.delete("persistentvolumes", volume);
    if (deleted) await kube.setFinalizer("persistentvolumes", deleted, finalizer, false);
  });
}

/** Calls CreateVolume, and returns the PersistentVolume. */
async function createVolume(sidecar: Sidecar, claim: KubeObject, storageClass: KubeObject) {
  const { csi, driver, flags, timeoutMs } = sidecar;
  const { metadata, spec } = claim;
  const { parameters: given = {}, mountOptions, reclaimPolicy } = storageClass;
  const name = `pvc-${metadata.uid}`;
  const fsType = given["csi.storage.k8s.io/fstype"] ?? flags["default-fstype"];
  const parameters = Object.fromEntries(
    Object.entries<string>(given).filter(([key]) => !key.startsWith("csi.storage.k8s.io/")),
  );
  if (flags["extra-create-metadata"] === "true") {
    parameters["csi.storage.k8s.io/pvc/name"] = metadata.name;
    parameters["csi.storage.k8s.io/pvc/namespace"] = metadata.namespace;
    parameters["csi.storage.k8s.io/pv/name"] = name;
  }
  const requiredBytes = bytesOf(spec.resources.requests.storage);
  const request = {
    ...{ name, parameters, capacityRange: { requiredBytes } },
    volumeCapabilities: [capabilityOf(sidecar, spec, fsType, mountOptions)],
    ...(spec.dataSource && { volumeContentSource: await sourceOf(sidecar, claim) }),
  };
  const volume = (await csi.CreateVolume(request, timeoutMs)).volume!;
  assert.ok(volume.capacityBytes >= requiredBytes, "the volume is too small");
  assert.ok(!spec.dataSource || volume.contentSource, "the volume does not name its source");
  return {
    metadata: {
      name,
      annotations: { "pv.kubernetes.io/provisioned-by": driver },
      finalizers: reclaimPolicy === "Delete" ? [finalizer] : [],
    },
    spec: {
      ...{ accessModes: spec.accessModes, volumeMode: spec.volumeMode, mountOptions },
      capacity: { storage: `${volume.capacityBytes / 1024}Ki` },
      claimRef: { name: metadata.name, namespace: metadata.namespace, uid: metadata.uid },
      storageClassName: spec.storageClassName,
      persistentVolumeReclaimPolicy: reclaimPolicy,
      csi: {
        driver,
        volumeHandle: volume.volumeId,
        ...(spec.volumeMode !== "Block" && { fsType }),
      },
    },
  };
}

async function sourceOf({ kube, capabilities }: Sidecar, { metadata, spec }: KubeObject) {
  const place = { name: spec.dataSource.name, namespace: metadata.namespace };
  if (spec.dataSource.kind === "PersistentVolumeClaim") {
    assert.ok(capabilities.has("CLONE_VOLUME"));
    const source = await kube.get("persistentvolumeclaims", place);
    const volume = await kube.get("persistentvolumes", { name: source.spec.volumeName });
    return { volume: { volumeId: volume.spec.csi.volumeHandle } };
  }
  assert.ok(capabilities.has("CREATE_DELETE_SNAPSHOT"));
  const { status } = await kube.get("volumesnapshots", place);
  assert.ok(status?.readyToUse, "the snapshot is not ready");
  const name = status.boundVolumeSnapshotContentName;
  const content = await kube.get("volumesnapshotcontents", { name });
  assert.ok(content.status.restoreSize <= bytesOf(spec.resources.requests.storage));
  return { snapshot: { snapshotId: content.status.snapshotHandle } };
}
