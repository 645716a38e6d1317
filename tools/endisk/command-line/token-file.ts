import { X509Certificate } from "node:crypto";
import { z } from "zod";
import { parseVersioned, unreadableText, withVersion } from "../../../brick/format-versions.ts";
import { address, projectName } from "../../../control/state/values.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";

/**
 * A token alone is unsafe on a network, since its holder could send it to an impostor. So a token
 * file has all that another machine needs: the token, the bricks' addresses and their certificate.
 */

export const tokenFile = z.object({
  clusterId: z.string(),
  project: projectName.optional(),
  addresses: z.array(address).min(1),
  token: z.string().regex(/^[!-~]+$/),
  certificates: z.string().refine((pem) => new X509Certificate(pem)),
});
export type TokenFile = z.infer<typeof tokenFile>;

export function tokenFileText(file: TokenFile): string {
  return `${JSON.stringify(withVersion("token file", file), null, 2)}\n`;
}

/** Throws if the text is damaged, without quoting it. `writer` is the command that makes one. */
export function parseTokenText<File extends TokenFile>(
  schema: z.ZodType<File>,
  { text, path, writer }: { text: string; path: string; writer: string },
): File {
  try {
    return schema.parse(parseVersioned("token file", text, path));
  } catch (error) {
    const damaged = `${path} is not what \`${writer}\` writes`;
    throw new CommandError(exitCode.refused, unreadableText(error, damaged));
  }
}

export function apiAddressesAmong(bricks: readonly { status: string; apiAddress: string }[]) {
  const members = bricks.filter(({ status }) => status !== "removed" && status !== "failed");
  return members.map(({ apiAddress }) => apiAddress).sort();
}
