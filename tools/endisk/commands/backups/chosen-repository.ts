import { repositoryName } from "../../../../control/state/backups/backup-schema.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { parseOption, UsageError } from "../../command-line/options.ts";
import { type AdminOptions, ask } from "../admin.ts";

/** The repository that the user specified, or by default the cluster's only repository. */
export async function chosenRepository(
  option: string,
  given: string | undefined,
  options: AdminOptions,
): Promise<string> {
  if (given !== undefined) return parseOption(option, given, repositoryName);
  const { items: repositories } = await ask(options, "GET /v1/repositories");
  const [only, ...others] = repositories.map(({ name }) => name);
  if (only === undefined) {
    const message = "there is no repository yet: `endisk repository create` adds one";
    throw new CommandError(exitCode.notFound, message);
  }
  if (others.length === 0) return only;
  throw new UsageError(`${option} is missing: name one of ${[only, ...others].join(", ")}`);
}
