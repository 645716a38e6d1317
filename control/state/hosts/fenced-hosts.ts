import {
  type ClusterState,
  type VolumeRecord,
  volumeByUuid,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import type { OrphanedSession } from "../../../brick/cluster/orphans.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { listText } from "../counted-text.ts";
import type { EventDraft } from "../events.ts";
import { accessRule } from "./access.ts";
import { isBarredFrom } from "./orphans.ts";

/**
 * END cannot tell a host that has rebooted from its old session, and the host learns only that its
 * login fails. So an event and `endisk status` name each host that has access and is fenced.
 */

export interface FencedHosts {
  readonly volume: VolumeRecord;
  readonly hosts: readonly string[];
}

export function fencedHosts(state: ClusterState): FencedHosts[] {
  const lasting = state.orphans.filter(({ expiresMs }) => expiresMs === undefined);
  const byLun = lasting.some(({ lun }) => lun !== null) ? volumesByLun(state) : undefined;
  const found = new Map<VolumeRecord, Set<string>>();
  for (const orphan of lasting) {
    const host = initiatorNameOf(orphan.initiatorPort);
    const named = volumeNamed(state, orphan.volume);
    const atLun = byLun?.get(`${host} ${orphan.lun}`);
    for (const volume of [volumeByUuid(state, orphan.uuid), named, atLun]) {
      if (volume === undefined || !isShutOut(state, orphan, volume)) continue;
      found.set(volume, (found.get(volume) ?? new Set<string>()).add(host));
    }
  }
  return [...found].map(([volume, hosts]) => ({ volume, hosts: [...hosts] }));
}

function volumesByLun({ volumes }: ClusterState): Map<string, VolumeRecord> {
  const byLun = new Map<string, VolumeRecord>();
  for (const volume of Object.values(volumes)) {
    for (const [host, { lun }] of Object.entries(volume.access)) {
      if (lun !== null) byLun.set(`${host} ${lun}`, volume);
    }
  }
  return byLun;
}

function isShutOut(state: ClusterState, orphan: OrphanedSession, volume: VolumeRecord): boolean {
  const initiator = initiatorNameOf(orphan.initiatorPort);
  const grant = volume.access[initiator];
  // A project must not learn the names of other projects' hosts.
  if (grant === undefined && (volume.project ?? orphan.project) !== orphan.project) return false;
  if (accessRule(state, volume, { initiator, loopback: true }) === "refused") return false;
  return isBarredFrom(orphan, volume, (grant?.lun ?? null) === null);
}

export function fenceTexts({ volume: { name }, hosts }: FencedHosts) {
  const [them, host] = hosts.length === 1 ? ["that host", hosts[0]] : ["each host", "HOST"];
  return {
    what: `volume ${name} refuses ${listText(hosts)}, whose old sessions a forced command has ended`,
    advice: `reboot ${them}, stop its guest, or unmount the disk and log out there; then run \`endisk volume forget-host ${name} ${host}\``,
  };
}

export function fenceEvents(before: ClusterState, after: ClusterState): EventDraft[] {
  if (before.orphans === after.orphans && before.volumes === after.volumes) return [];
  const fenced = fencedHosts(after);
  if (fenced.length === 0) return [];
  const known = new Map(fencedHosts(before).map(({ volume, hosts }) => [volume.uuid, hosts]));
  return fenced.flatMap(({ volume, hosts: all }): EventDraft[] => {
    const hosts = all.filter((host) => !known.get(volume.uuid)?.includes(host));
    if (hosts.length === 0) return [];
    const { what, advice } = fenceTexts({ volume, hosts });
    const [subject, text] = [`volume ${volume.name}`, `${what}; ${advice}`];
    return [{ severity: "warning", kind: "host_fenced", subject, text, project: volume.project }];
  });
}
