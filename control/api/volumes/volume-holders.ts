import { volumeCalled } from "../../../brick/cluster/cluster-state.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { forgetHost as afterForgetting } from "../../state/hosts/holder-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";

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

/** Also takes the name of a volume that is gone, as long as it has fences of the host. */
export async function forgetHost(admin: Admin, { name, host }: { name: string; host: string }) {
  await admin.fresh();
  const uuid = volumeCalled(admin.state, name)?.uuid;
  const command = { type: "forgetHost", host, ...(uuid ? { uuid } : { name }) } as const;
  // A project's view lacks the fences of its destroyed volumes.
  const before = admin.node.control.state();
  const after = afterForgetting(before, { ...command, project: admin.project }).state;
  const left = new Set([...(after.holders ?? []), ...after.orphans]);
  const ports = [...(before.holders ?? []), ...before.orphans]
    .filter((record) => !left.has(record))
    .map((record) => ("port" in record ? record.port : record.initiatorPort));
  if (uuid === undefined && ports.length === 0) {
    throw new Refusal("not_found", `there is no volume ${name}`);
  }
  await admin.submit(command);
  return { name, host, sessions: new Set(ports).size };
}
