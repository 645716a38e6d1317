import type { Command } from "commander";
import { z } from "zod";
import { roles } from "../../../brick/cluster/records/accounts.ts";
import { chapAlgorithms } from "../../../brick/cluster/records/initiator-records.ts";
import { mailTlsModes } from "../../../brick/cluster/records/receivers.ts";
import { rebalanceModes } from "../../../brick/cluster/records/settings.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { mirrorModeNames } from "../../../control/api/resources/mirror-resources.ts";
import { connect } from "../client/connect-io.ts";
import type { ClusterOptions } from "../client/find-cluster-io.ts";
import { type Candidate, completionOf, type ValuePlace } from "../command-line/completion.ts";
import { parseOption } from "../command-line/options.ts";
import {
  completionScript,
  completionText,
  type Shell,
  shells,
  wordsFrom,
} from "../command-line/shell-scripts.ts";
import { endiskCommand } from "../runtime/program-path-io.ts";

/** Timeout for looking up names in the cluster. It is short because the user is typing. */
const answerMsMax = 1000;

const help = `
Add one of these lines to the file that your shell reads when it starts:
  eval "$(endisk completion bash)"      in ~/.bashrc
  eval "$(endisk completion zsh)"       in ~/.zshrc, after compinit
  endisk completion fish | source       in ~/.config/fish/config.fish`;

export function addCompletion(endisk: Command): void {
  endisk
    .command("completion <SHELL>")
    .addHelpText("after", help)
    .action((given: string) => {
      const shell = shellOf(given);
      process.stdout.write(`${completionScript(shell, endiskCommand())}\n`);
    });

  // The shells' completion scripts call this hidden command.
  endisk
    .command("complete <SHELL> [WORDS...]", { hidden: true })
    .action(async (given: string, passed: string[]) => {
      const shell = shellOf(given);
      const words = wordsFrom(shell, passed);
      const found = await completionOf(endisk, words, (place) => valuesAt(place, words));
      process.stdout.write(`${completionText(shell, words.at(-1) ?? "", found)}\n`);
    });
}

function shellOf(given: string): Shell {
  return parseOption("SHELL", given, z.enum(shells, `is none of ${shells.join(", ")}`));
}

/** Fixed lists of completions, keyed by option or by command and argument. */
const fixed: Readonly<Record<string, readonly string[]>> = {
  "--weakest": chapAlgorithms,
  "--role": roles,
  "--mode": mirrorModeNames,
  "--tls": mailTlsModes,
  "rebalance MODE": rebalanceModes,
  "completion SHELL": shells,
};

type Source = (api: Api) => Promise<Candidate[]>;

function source<Item>(
  list: (api: Api) => Promise<AdminReply<{ items: Item[] }>>,
  rowOf: (item: Item) => readonly [value: string, meaning: string],
): Source {
  return async (api) => {
    const reply = await list(api);
    const rows = reply.ok ? reply.value.items.map(rowOf) : [];
    return rows.map(([value, meaning]) => ({ value, meaning }));
  };
}

const volumeNames = source(
  (api) => api("GET /v1/volumes"),
  ({ name, sizeBytes }) => [name, sizeText(sizeBytes)],
);
const deletedNames = source(
  (api) => api("GET /v1/deleted-volumes"),
  ({ name, sizeBytes }) => [name, sizeText(sizeBytes)],
);
const snapshotNames = source(
  (api) => api("GET /v1/snapshots"),
  ({ name, volumes }) => [name, volumes.join(", ")],
);
const repositoryNames = source(
  (api) => api("GET /v1/repositories"),
  ({ name, address }) => [name, address],
);
const siteNames = source(
  (api) => api("GET /v1/sites"),
  ({ name, addresses }) => [name, addresses[0]!],
);
const projectNames = source(
  (api) => api("GET /v1/projects"),
  ({ name }) => [name, ""],
);
const hostNames = source(
  (api) => api("GET /v1/hosts"),
  ({ name, chapUser }) => [name, chapUser === undefined ? "" : `CHAP user ${chapUser}`],
);

/**
 * Where to look up completions in the cluster, keyed by command and placeholder. The most specific
 * key wins: "volume create NAME", then "volume NAME", then "NAME". Null means that the argument is
 * a new name, so there is nothing to complete.
 */
const sources: Readonly<Record<string, Source | null>> = {
  "brick NUMBER": source(
    (api) => api("GET /v1/bricks"),
    ({ number, status }) => [String(number), status],
  ),
  VOLUME: volumeNames,
  "volume NAME": volumeNames,
  "volume create NAME": null,
  "volume undelete NAME": deletedNames,
  "volume destroy NAME": deletedNames,
  SNAPSHOT: snapshotNames,
  "snapshot NAME": snapshotNames,
  "snapshot create NAME": null,
  VOLUMES: volumeNames,
  REPOSITORY: repositoryNames,
  "repository NAME": repositoryNames,
  "repository create NAME": null,
  "backup restore NAME": null,
  "mirror NAME": source(
    (api) => api("GET /v1/mirrors"),
    ({ name, role }) => [name, role],
  ),
  "mirror create NAME": null,
  SITE: siteNames,
  "site NAME": siteNames,
  "site add NAME": null,
  "notify NAME": source(
    (api) => api("GET /v1/receivers"),
    ({ name, kind }) => [name, kind],
  ),
  "notify add NAME": null,
  PROJECT: projectNames,
  "project NAME": projectNames,
  "project create NAME": null,
  HOST: hostNames,
  "host NAME": hostNames,
  "host add NAME": null,
  "certificate HOST": null,
};

async function valuesAt(place: ValuePlace, words: readonly string[]): Promise<Candidate[]> {
  const { command, option, placeholder } = place;
  const values = fixed[option ?? `${command} ${placeholder}`];
  if (values !== undefined) return values.map((value) => ({ value, meaning: "" }));
  const [group] = command.split(" ");
  const keys = [`${command} ${placeholder}`, `${group} ${placeholder}`, placeholder];
  const key = keys.find((key) => sources[key] !== undefined);
  const names = key === undefined ? null : sources[key]!;
  if (names === null) return [];
  try {
    return await names(await connect(clusterOptionsIn(words), { deadlineMs: answerMsMax }));
  } catch {
    // No cluster is reachable. Offer nothing, since an error message would garble the prompt.
    return [];
  }
}

/** Extracts the options that select a cluster from the command line being completed. */
function clusterOptionsIn(words: readonly string[]): ClusterOptions {
  const given = (name: string) => {
    const at = words.findIndex((word) => word === name || word.startsWith(`${name}=`));
    if (at < 0) return undefined;
    return words[at] === name ? words[at + 1] : words[at]!.slice(name.length + 1);
  };
  const [data, api] = [given("--data"), given("--api")];
  return { ...(data !== undefined && { data }), ...(api !== undefined && { api }) };
}
