import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { codeName } from "../../../brick/cluster/volume-codes.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import type { Facts } from "../../health/safety.ts";
import type { CommandOf } from "../../state/commands.ts";
import { previewCommand } from "../../state/committed-entry.ts";
import {
  withNewPlacement,
  withProtection,
  withVolume,
} from "../../state/volumes/volume-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { formNeeds, pinNeed, type SpaceNeed } from "./space-needs.ts";

/**
 * The one rule for requests that make the cluster store more: what cannot fit is refused, with the
 * figures. `needsOf` sees the whole cluster, also for the caller of a project.
 * @throws Refusal with the code `no_space`.
 */
export async function checkFit(
  admin: Admin,
  action: string,
  needsOf: (facts: Facts) => SpaceNeed[] | Promise<SpaceNeed[]>,
): Promise<void> {
  // The state is read first, so that it is the one in which the caller has found its records.
  const facts = { state: admin.node.control.state(), stats: await admin.stats() };
  const unmet = (await needsOf(facts)).find((need) => !fits(need));
  if (unmet === undefined) return;
  const { neededBytes, spaceBytes, where, advice } = unmet;
  const [needed, space] = [neededBytes, Math.max(0, spaceBytes)].map((it) =>
    sizeText(Math.round(it)),
  );
  const ways = `${advice ? `${advice}, ` : ""}add a brick, or delete data first`;
  throw new Refusal(
    "no_space",
    `cannot ${action}: that takes about ${needed}, and only ${space} fit ${where}; ${ways}`,
  );
}

export function fits({ neededBytes, spaceBytes }: SpaceNeed): boolean {
  return neededBytes <= Math.max(0, spaceBytes);
}

/** Changes a volume's copies, code or pinned copy if that fits, and returns the volume. */
export async function changeIfItFits(
  admin: Admin,
  command: CommandOf<"protectVolume"> | CommandOf<"pinVolume">,
) {
  await admin.fresh();
  // A repeated request succeeds, and any other reason for a refusal is more helpful.
  if (previewCommand(admin.node.control.state(), admin.scoped(command)).ok) {
    const volume = admin.volume(command.name);
    if (command.type === "protectVolume") await checkFormFits(admin, volume, command);
    else if (command.brick !== null) {
      const { brick } = command;
      await checkFit(admin, `pin volume ${volume.name}`, (facts) => [
        pinNeed(facts, volume, brick),
      ]);
    }
  }
  return admin.changeVolume(command);
}

/** Checks that the volume's data fit in the form that it, or a new clone of it, is to have. */
export async function checkFormFits(
  admin: Admin,
  volume: VolumeRecord,
  asked: CommandOf<"protectVolume"> | Omit<CommandOf<"cloneVolume">, "from">,
): Promise<void> {
  const state = admin.node.control.state();
  const { pin: _pin, ...unpinned } = volume;
  const changed = withProtection(state, unpinned, asked);
  if (typeof changed === "string" || codeName(changed) === codeName(volume)) return;
  const isCloned = asked.type === "cloneVolume";
  if (isCloned && Object.hasOwn(state.volumes, asked.name)) return;
  // A clone asks of the shared data what a second volume on the same branch would.
  const after = isCloned
    ? withVolume(state, { ...changed, name: asked.name, uuid: asked.uuid })
    : withNewPlacement(state, changed);
  const action = `${isCloned ? "clone" : "change"} volume ${volume.name}`;
  await checkFit(admin, action, (facts) => formNeeds(facts, after, volume, isCloned));
}
