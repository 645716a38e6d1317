import type { Command } from "commander";
import { volumeName } from "../../../../control/state/values.ts";
import { parseOption } from "../../command-line/options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

export function addVolumeTrust(volume: Command): void {
  withClusterOptions(
    volume
      .command("trust <NAME>")
      .description("Take for good the bytes that a mirror could not copy, once they are checked"),
  ).action((given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, volumeName);
    const text = `no bytes of volume ${name} count as stale now`;
    return askAndPrint(options, "POST /v1/volumes/{name}/trust", { name }, () => text);
  });
}
