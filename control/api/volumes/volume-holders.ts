import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import type { Volume } from "../resources/cluster-resources.ts";

/** The longest wait for a fence. A frozen brick loses its lease well before. */
const fenceMsMax = 10_000;

/** Ends the volume's sessions for good, and waits until none of their commands can take effect. */
export async function beginShrink(admin: Admin, uuid: string, sizeBytes: number): Promise<void> {
  if (!hasFeature(admin.state, "holders")) return;
  await admin.submit({ type: "beginShrink", uuid, sizeBytes });
  const { name } = await admin.freshVolume(uuid);
  if (await admin.node.volumes.units.settle(uuid, fenceMsMax)) return;
  const message = `cannot shrink volume ${name} now: its sessions have ended, but not every brick has said so; try again`;
  throw new Refusal("unavailable", message);
}

export async function forgetHost(
  admin: Admin,
  { name, host }: { name: string; host: string },
): Promise<Volume> {
  const { uuid } = await admin.freshVolume(name);
  await admin.submit({ type: "forgetHost", uuid, host });
  return admin.showVolume(uuid);
}
