import { z } from "zod";
import { chapAlgorithms } from "../../../brick/cluster/records/initiator-records.ts";
import { canonicalName } from "../../../brick/logical-unit/iscsi-name.ts";
import { initiatorName } from "../../state/hosts/access-schema.ts";
import { chapUser } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { makeChapSecret, sealedChap, chapSecret as secret } from "../chap-secret.ts";

/** What the routes that add a host share: its name, and its CHAP credentials. */

/** Accepts upper case, as the command line does, because iSCSI names are case-insensitive. */
export const hostName = z
  .string()
  .overwrite((given) => canonicalName(given.trim()) ?? given)
  .check(...(initiatorName.def.checks as z.core.$ZodCheck<string>[]));

export const chapField = z.object({
  user: chapUser.optional().meta({ description: "absent: the host's iSCSI name" }),
  secret: secret.optional().meta({ description: "absent: one is made, and shown in the reply" }),
  weakest: z
    .enum(chapAlgorithms)
    .default("sha256")
    .meta({ description: "the weakest hash to accept; Windows, ESXi and QEMU support only md5" }),
  mutual: z
    .object({ user: chapUser, secret })
    .optional()
    .meta({ description: "the target's credentials, for mutual CHAP" }),
});
export type GivenChap = z.output<typeof chapField>;

export const madeSecret = z
  .string()
  .optional()
  .meta({ description: "the secret that was made; it is shown only here" });

/** Returns the credentials as the cluster stores them, and the secret if one had to be made. */
export function sealedCredentials(admin: Admin, initiator: string | null, given: GivenChap) {
  const { random } = admin.deps;
  const user = given.user ?? initiator ?? "discovery";
  const secret = given.secret ?? makeChapSecret(random).toString("ascii");
  const mutual = given.mutual
    ? { ...given.mutual, secret: Buffer.from(given.mutual.secret) }
    : null;
  const credentials = { ...given, initiator, user, secret: Buffer.from(secret), mutual };
  const record = sealedChap(admin.clusterSecret, credentials, random);
  return { record, secret: given.secret === undefined ? secret : undefined };
}

/** The command that adds a host, and the secret if one had to be made. */
export function hostAddition(admin: Admin, name: string, chap?: GivenChap, project?: string) {
  const { record = null, secret } = chap === undefined ? {} : sealedCredentials(admin, name, chap);
  return { step: { type: "setInitiator", name, chap: record, project } as const, secret };
}
