import type { Command } from "commander";
import { copiesDefault, volumeName } from "../../../../control/state/values.ts";
import { parseOption } from "../../command-line/options.ts";
import type { AdminOptions } from "../admin.ts";
import { givenProject } from "../project.ts";
import { type ProtectionOptions, protectionFields, volumeClassOption } from "./volume-codes.ts";
import { type LabelOptions, labelsIn, withLabelOption } from "./volume-label.ts";
import { type LimitOptions, newLimits, withLimitOptions } from "./volume-limit.ts";

/** The options that `volume create` and `volume import` share. */

export type NewVolumeOptions = AdminOptions &
  ProtectionOptions &
  LimitOptions &
  LabelOptions & { size?: string; encrypt?: boolean; project?: string };

export function withNewVolumeOptions(command: Command): Command {
  return withLimitOptions(withLabelOption(command))
    .option(
      "--copies <N>",
      `number of bricks that keep a copy of the data (default: ${copiesDefault})`,
    )
    .option("--code <K+M>", "erasure code for cold data, such as 4+2; see `endisk volume codes`")
    .option("--compress", "compress cold data")
    .option(...volumeClassOption)
    .option("--encrypt", "encrypt the data; this cannot be changed later")
    .option("--project <PROJECT>", "its project; it is then closed to all hosts at first");
}

/** The fields of `POST /v1/volumes`, except for the size. */
export function newVolumeFields(name: string, options: NewVolumeOptions) {
  return {
    name: parseOption("NAME", name, volumeName),
    ...protectionFields(options),
    encrypt: options.encrypt,
    limits: newLimits(options),
    labels: labelsIn(options),
    project: givenProject(options),
  };
}
