import { z } from "zod";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { recoveryKeyText } from "../../../brick/crypt/recovery-key.ts";
import { rotationProgress } from "../../health/bricks/secret-problems.ts";
import { limits } from "../../state/limits/limits.ts";
import { route } from "../admin/route.ts";
import { about, brickNumber, knownTime, time } from "../resources/fields.ts";

const secret = z.object({
  rotatedAt: about(time.optional(), "absent if the cluster still has its first secret"),
  progress: about(z.string().optional(), "what a rotation is doing; absent once it is finished"),
  leftOut: about(z.array(brickNumber), "the bricks that need a copy of the secret to return"),
  apiTokens: about(
    z.array(z.string()),
    "the API tokens that were made with this or an earlier secret, by the command line",
  ),
});

export const secretRoutes = {
  "GET /v1/secret": route({
    summary: "Show when the cluster's secret was rotated, and how far a rotation is",
    role: "viewer",
    commands: ["secret status", "secret rotate"],
    input: z.object({}),
    reply: secret,
    act: async (admin) => secretView(await admin.fresh()),
  }),
  "GET /v1/secret/recovery-key": route({
    summary: "Show the key that opens the bricks' data folders on another machine",
    role: "admin",
    commands: ["secret recovery-key"],
    input: z.object({}),
    reply: z.object({ recoveryKey: about(z.string(), "a rotation replaces it") }),
    act: async (admin) => {
      await admin.fresh();
      admin.node.keyFiles?.noteRecoveryKeyShown(admin.clusterSecret);
      admin.node.rotation.onState(admin.state);
      return { recoveryKey: recoveryKeyText(admin.clusterSecret) };
    },
  }),
  "POST /v1/secret/rotate": route({
    summary: "Begin to replace the cluster's secret and recovery key; the cluster finishes it",
    role: "admin",
    commands: ["secret rotate"],
    input: z.object({
      without: about(
        z.array(brickNumber).max(limits.bricks.max).default([]),
        "bricks that are down, and do not get the new secret",
      ),
      revokeTokens: about(
        z.boolean().default(false),
        "also revoke the API tokens that were made with the secret, and the tokens that they made",
      ),
    }),
    reply: secret,
    act: async (admin, input) => {
      await admin.change({ type: "beginRotation", ...input });
      return secretView(admin.state);
    },
  }),
};

function secretView(state: ClusterState): z.infer<typeof secret> {
  const { rotatedMs, leftOut } = secretOf(state);
  const progress = rotationProgress(state) ?? undefined;
  const tokens = Object.values(state.accounts.tokens).filter(({ maker }) => maker === undefined);
  const apiTokens = tokens.map(({ name }) => name).sort();
  return { rotatedAt: knownTime(rotatedMs), progress, leftOut: [...leftOut], apiTokens };
}
