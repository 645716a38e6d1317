import { type FeatureLevels, ownLevels } from "../../../brick/rpc/feature-level.ts";
import { messageType } from "../../formats/message-table.ts";

/**
 * A fictional build with one more feature level, to test upgrades. It pretends that an existing
 * message and an existing command were introduced at that level.
 */
export const nextBuild: FeatureLevels = {
  oldest: ownLevels.oldest,
  newest: ownLevels.newest + 1,
  messages: new Map([[messageType.mapForget, ownLevels.newest + 1]]),
  commands: new Map([...ownLevels.commands, ["setRebalance", ownLevels.newest + 1]]),
};

/** The build before `nextBuild`. It lacks the message and the command that `nextBuild` adds. */
export const previousBuild: FeatureLevels = { ...nextBuild, newest: ownLevels.newest };
