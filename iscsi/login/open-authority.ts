import { targetNameOf, volumeNameOf } from "../../brick/logical-unit/target-name.ts";
import type { VolumeDirectory } from "../../brick/volume/volume.ts";
import type { Authority, TargetView } from "./authority.ts";

/**
 * Root and the portal's user on this machine may use every volume without authentication, and
 * nobody else may. Each volume is LUN 0 of its own target.
 */
export function openAuthority(directory: VolumeDirectory): Authority {
  const view = (volumeName: string): TargetView => {
    return { name: targetNameOf(volumeName), luns: new Map([[0, volumeName]]) };
  };
  return {
    isReady: () => true,
    catchUp: (done) => done(true),
    targets: ({ isOwner }) => (isOwner ? directory.list().map((info) => view(info.name)) : []),
    target: ({ isOwner }, targetName) => {
      if (!isOwner) return "forbidden";
      const name = volumeNameOf(targetName);
      if (name === undefined || directory.open(name) === undefined) return "absent";
      return view(name);
    },
    proof: () => ({ method: "none" }),
    isOrphaned: () => false,
    redirect: () => null,
    onChange: () => ({ stop: () => {} }),
  };
}
