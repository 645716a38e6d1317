import { inheritedLabels } from "../../brick/cluster/records/labels.ts";
import { inheritedForm } from "../../brick/cluster/volume-codes.ts";
import type { Command } from "../state/commands.ts";
import { previewCommand } from "../state/committed-entry.ts";
import { memberVolume } from "../state/mirrors/mirror-commands.ts";
import { isOpenTo } from "../state/mirrors/mirror-copies.ts";
import { type Description, type Follow, labelsOf } from "./greeting.ts";
import { refresh, type ServingDeps } from "./served-mirror.ts";

/**
 * Gives a secondary's volumes the names, labels and projects that they have at the primary, as far
 * as this site allows. The rest stays as it is, and status reports it: it must not stop the data.
 * Commits nothing if nothing can change. Rejects with a `MirrorFault`.
 */
export async function alignVolumes(deps: ServingDeps, site: string, asked: Follow): Promise<void> {
  const { id: mirror, session } = asked;
  const attempt = (command: Command) => attemptFor(deps, site, mirror, command);
  for (const described of asked.volumes) {
    const volume = memberVolume(deps.state(), mirror, described.id);
    if (volume === undefined || !isOpenTo(deps.state(), site, volume.project)) continue;
    const [{ uuid }, { project }] = [volume, described];
    const set = inheritedLabels(labelsOf(described));
    const remove = Object.keys(inheritedLabels(volume.labels));
    await attempt({ type: "labelVolume", name: uuid, set, remove });
    // The primary may have no project merely because it has not opened one to this site.
    if (project !== undefined && isOpenTo(deps.state(), site, project))
      await attempt({ type: "moveVolume", name: uuid, project });
  }
  const uuids = (await renamable(deps, asked)).map(({ uuid }) => uuid);
  if (uuids.length > 0) await attempt({ type: "renameMirrorVolumes", mirror, session, uuids });
}

/**
 * Follows a rise of the primary's copies, and a change of its code or compression, once: this
 * site's admin may choose otherwise. A fall of the copies does not follow, or the other site could
 * weaken the snapshots here. Call it before `followMirror`, which records the new values.
 */
export async function followProtection(deps: ServingDeps, site: string, asked: Follow) {
  for (const described of asked.volumes) {
    const [state, { id, dataFragments: k = 1, compress = false }] = [deps.state(), described];
    const {
      copiesThere = described.copies,
      dataFragmentsThere = k,
      compressThere = compress,
    } = state.mirrors[asked.id]?.members.find((it) => it.id === id) ?? {};
    const volume = memberVolume(state, asked.id, id);
    if (volume === undefined) continue;
    const command = { type: "protectVolume", name: volume.uuid } as const;
    const hasRisen = described.copies > Math.max(copiesThere, volume.copies);
    if (hasRisen || k !== dataFragmentsThere) {
      const copies = hasRisen ? described.copies : volume.copies;
      const { dataFragments = 1 } = inheritedForm(state, { ...described, copies });
      await attemptFor(deps, site, asked.id, { ...command, copies, dataFragments });
    }
    if (compress !== compressThere)
      await attemptFor(deps, site, asked.id, { ...command, compress });
  }
}

async function attemptFor(deps: ServingDeps, site: string, mirror: string, command: Command) {
  const state = deps.state();
  if (state.mirrors[mirror]?.role !== "secondary" || !previewCommand(state, command).ok) return;
  await deps.submit(command, `paired site ${state.sites[site]?.name}`);
  await refresh(deps);
}

/**
 * The copies that have another name at the primary, and that no host uses. A host that is logged
 * in would find another disk under its target's name.
 */
export async function renamable(deps: ServingDeps, mirror: Description) {
  const renamed = mirror.volumes.flatMap(({ id, name }) => {
    const copy = memberVolume(deps.state(), mirror.id, id);
    return copy === undefined || copy.name === name ? [] : { uuid: copy.uuid, nameThere: name };
  });
  const uses = await Promise.all(renamed.map(({ uuid }) => deps.useOf([uuid])));
  return renamed.filter((_, at) => uses[at] === undefined);
}
