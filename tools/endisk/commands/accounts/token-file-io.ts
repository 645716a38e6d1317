import { existsSync } from "node:fs";
import type { InputOf } from "../../../../control/api/client/api-call.ts";
import { type CommandError, exitCode } from "../../../exit-codes.ts";
import { NewFile } from "../../../linux/held-name-io.ts";
import { UsageError } from "../../command-line/options.ts";
import { apiAddressesAmong, type TokenFile, tokenFileText } from "../../command-line/token-file.ts";
import { type AdminOptions, ask } from "../admin.ts";

/** Makes a token for another machine, and a certificate for the cluster if it has none. */
export async function newTokenFile(
  options: AdminOptions,
  fields: InputOf<"POST /v1/api-tokens">,
): Promise<TokenFile> {
  const { pem: certificates } = await ask(options, "GET /v1/certificate").catch(
    (error: CommandError) => {
      if (error.exit !== exitCode.notFound) throw error;
      return ask(options, "POST /v1/certificate/make");
    },
  );
  const { clusterId, bricks } = await ask(options, "GET /v1/status");
  const { token, project } = await ask(options, "POST /v1/api-tokens", fields);
  return { clusterId, project, addresses: apiAddressesAmong(bricks), token, certificates };
}

/** A token is shown only once, so its file is opened first. */
export async function saveToken(out: string, make: () => Promise<TokenFile>): Promise<void> {
  if (existsSync(out)) throw new UsageError(`--out ${out} exists; choose a new file`);
  const file = new NewFile(out);
  const token = await make().catch((error: unknown) => {
    file.remove();
    throw error;
  });
  file.write(tokenFileText(token));
}
