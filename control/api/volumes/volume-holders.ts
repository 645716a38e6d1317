import { holdersOf } from "../../../brick/cluster/holders.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import type { Volume } from "../resources/cluster-resources.ts";

/** The longest wait for a fence. A frozen brick loses its lease well before. */
const fenceMsMax = 10_000;

/** Ends the volume's sessions for good, and waits until none of their commands can take effect. */
export async function fenceHolders(admin: Admin, uuid: string): Promise<void> {
  if (!hasFeature(admin.state, "holders")) return;
  if (holdersOf(admin.state, uuid).length > 0) await admin.submit({ type: "fenceHolders", uuid });
  // An earlier call may have begun the fence.
  const { name } = await admin.freshVolume(uuid);
  if (await admin.node.volumes.units.settle(uuid, fenceMsMax)) return;
  const message = `the sessions of volume ${name} have ended, but earlier commands may still be in flight; repeat the call`;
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
