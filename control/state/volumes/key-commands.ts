import { assert } from "../../../brick/assert.ts";
import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { liveKeys } from "../../../brick/crypt/key-domains.ts";
import { shortDomain, shortDomainMax } from "../../../brick/crypt/key-file.ts";
import { isRekeyWanted } from "../../../brick/logical-unit/sanitize.ts";
import { changeUnit } from "../../../brick/logical-unit/unit-changes.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn, id128, keyDomain, plainCommand } from "../command-row.ts";
import { limits } from "../limits/limits.ts";
import { projectName } from "../values.ts";
import { pendingKeyLifeMs, pendingUnknown, takePending } from "./pending-keys.ts";
import { withVolume } from "./volume-commands.ts";

/** The state holds only the numbers and check values of keys (brick/crypt/key-domains.ts). */

/** The most keys that exist at one time, and so the most files of a keyring. */
export const keysMax = limits.volumes.max + limits.repositories.max + limits.pendingKeys.max;
assert(keysMax < shortDomainMax);

export const keyCommands = {
  /**
   * Reserves the number of a key. The key itself is then sent to the bricks, never through Raft.
   */
  reserveKeyDomain: addingCommand(reserveKeyDomain, {
    uuid: id128,
    check: id128,
    project: projectName.optional(),
  }),
  /** Gives the volume a new key during a cryptographic erase, and retires the old key. */
  rekeyVolume: plainCommand(rekeyVolume, { uuid: id128, keyDomain }),
};
type CommandOf<Type> = CommandIn<typeof keyCommands, Type>;

function reserveKeyDomain(state: ClusterState, command: CommandOf<"reserveKeyDomain">): Applied {
  const { uuid, check, project } = command;
  const pending = state.pendingKeys;
  const domains = [
    ...liveKeys(state).map((key) => key.domain),
    ...Object.keys(pending).map(Number),
  ];
  const taken = new Set(domains.map(shortDomain));
  let domain = state.keyDomainNext;
  while (taken.has(shortDomain(domain))) domain += 1;
  const expiresMs = state.clusterTimeMs + pendingKeyLifeMs;
  const pendingKeys = {
    ...pending,
    [domain]: { uuid, check, expiresMs, ...(project && { project }) },
  };
  return done({ ...state, pendingKeys, keyDomainNext: domain + 1 }, domain);
}

function rekeyVolume(state: ClusterState, { uuid, keyDomain }: CommandOf<"rekeyVolume">): Applied {
  const volume = volumeByUuid(state, uuid);
  const unit = state.units[uuid];
  const old = volume?.keyDomain;
  if (volume === undefined || old === undefined) {
    const message = `cannot change the key of volume ${uuid}: there is none, or it has no key`;
    return refuse(state, "unknown", message);
  }
  if (unit === undefined || !isRekeyWanted(unit.sanitize)) {
    const message = `cannot change the key of volume ${volume.name}: it is not being erased`;
    return refuse(state, "no_change", message);
  }
  const taken = takePending(state, uuid, keyDomain);
  if (taken === null) return pendingUnknown(state, volume.name, keyDomain);
  const { record } = changeUnit(unit, { type: "rekeyed", retiredKey: old }, []);
  const units = { ...state.units, [uuid]: record };
  const { check } = taken.pending;
  const key = { keyDomain, keyCheck: check, keyUuid: uuid };
  return done(withVolume({ ...taken.state, units }, { ...volume, ...key }));
}
