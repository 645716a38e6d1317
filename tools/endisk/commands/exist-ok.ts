import { type Command, Option } from "commander";
import { clusterOptionsHeading, commandsUnder, fullName } from "../command-line/help.ts";

/** The commands that create something with a name. `ask` passes their option on to the API. */
const creating = [
  ...["volume create", "volume clone", "snapshot create", "host add", "project create"],
  ...["repository create", "mirror create", "site add", "notify add", "api-token add"],
].map((name) => `endisk ${name}`);

export function addExistOk(endisk: Command): void {
  for (const command of commandsUnder(endisk).filter((it) => creating.includes(fullName(it)))) {
    const option = new Option("--exist-ok", "succeed if it exists already, and is as asked");
    // A token file needs the token, which is shown only once.
    command.addOption(option.conflicts(["out", "replace"]).helpGroup(clusterOptionsHeading));
  }
}
