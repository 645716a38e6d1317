import type { Command } from "commander";
import { counted } from "../../../control/state/counted-text.ts";
import { ownMachine } from "../runtime/machine-io.ts";
import { type AdminOptions, print, withClusterOptions } from "./admin.ts";

export function addReport(endisk: Command): void {
  withClusterOptions(endisk.command("report [FILE]")).action(
    async (given: string | undefined, options: AdminOptions) => {
      const { writeReport } = await import("../report/report-io.ts");
      const time = new Date().toISOString().replaceAll(/[-:]|\.\d+/g, "");
      const file = given ?? `endisk-report-${ownMachine("").name}-${time}.tar.gz`;
      const report = await writeReport(file, options);
      print(options, report, () =>
        [
          ...report.missing.map((line) => `not included: ${line}`),
          `${report.file} has ${counted(report.contents.length, "file")}.`,
          "It names your machines, addresses, volumes and users: read it before you publish it.",
        ].join("\n"),
      );
    },
  );
}
