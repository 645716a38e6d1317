import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { credentialId, maker } from "../accounts/account-schema.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn, counter, id128 } from "../command-row.ts";
import { exclusiveObstacle } from "../hosts/access.ts";
import { accessCommands } from "../hosts/access-commands.ts";
import { chap, initiatorName } from "../hosts/access-schema.ts";
import { isOperator } from "../hosts/credential-commands.ts";
import { tokenValidMsMax } from "../values.ts";

/**
 * An attach token lets one new host register itself for one volume. It can do nothing else: above
 * all, it cannot change the credentials of a host that exists.
 */

/** The limit is for each volume, so that no project can use it up for the others. */
const volumeTokensMax = 64;

export const attachCommands = {
  addAttachToken: addingCommand(addAttachToken, {
    id: credentialId,
    uuid: id128,
    lifeMs: counter.max(tokenValidMsMax),
    maker,
  }),
  /** Adds the host `name`, allows it the token's volume and uses the token up, in one step. */
  useAttachToken: addingCommand(useAttachToken, { id: credentialId, name: initiatorName, chap }),
};
type CommandOf<Type> = CommandIn<typeof attachCommands, Type>;

function addAttachToken(state: ClusterState, command: CommandOf<"addAttachToken">): Applied {
  const { id, uuid, lifeMs, maker } = command;
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) return refuse(state, "unknown", `there is no volume ${uuid}`);
  if (!isOperator(state.accounts, maker)) {
    return refuse(state, "token_refused", "your account is no longer an operator");
  }
  const obstacle = exclusiveObstacle(volume);
  if (obstacle !== null) {
    return refuse(state, "not_now", `cannot make a token for volume ${volume.name}: ${obstacle}`);
  }
  if (own(state.attachTokens, id) !== undefined) {
    return refuse(state, "taken", `attach token ${id} exists already; make a new one`);
  }
  const others = Object.values(state.attachTokens).filter((token) => token.uuid === uuid);
  if (others.length >= volumeTokensMax) {
    const message = `volume ${volume.name} has ${volumeTokensMax} unused attach tokens already; wait until some have expired`;
    return refuse(state, "limit", message);
  }
  const token = {
    uuid,
    expiresMs: state.clusterTimeMs + lifeMs,
    ...(volume.project && { project: volume.project }),
    ...(maker && { maker }),
  };
  return done({ ...state, attachTokens: { ...state.attachTokens, [id]: token } });
}

/** The token's volume. Undefined if the token has ended, or the volume is gone or has moved. */
export function volumeOfToken(state: ClusterState, id: string) {
  const token = own(state.attachTokens, id);
  if (token === undefined || token.expiresMs <= state.clusterTimeMs) return undefined;
  const volume = volumeByUuid(state, token.uuid);
  return volume?.project === token.project ? volume : undefined;
}

export const endedTokenText =
  "the token was used already, has expired or was revoked; make a new one with `endisk volume attach-token`";

function useAttachToken(state: ClusterState, command: CommandOf<"useAttachToken">): Applied {
  const { id, name, chap } = command;
  const volume = volumeOfToken(state, id);
  if (volume === undefined) return refuse(state, "token_refused", endedTokenText);
  if (state.initiators[name] !== undefined) {
    return refuse(state, "taken", `there is a host ${name} already, which a token cannot change`);
  }
  const { setInitiator, allowVolume } = accessCommands;
  const { project } = volume;
  const added = setInitiator.apply(state, { type: "setInitiator", name, chap, project });
  if (!added.result.ok) return added;
  const access = { type: "allowVolume", name: volume.name, initiator: name, lun: null } as const;
  const allowed = allowVolume.apply(added.state, access);
  if (!allowed.result.ok) return { state, result: allowed.result };
  const { [id]: _used, ...attachTokens } = state.attachTokens;
  return done({ ...allowed.state, attachTokens });
}
