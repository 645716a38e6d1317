import type { Command } from "commander";
import { exitCode } from "../../exit-codes.ts";
import { withExamples } from "../command-line/help.ts";
import { verdictText } from "../doctor/findings.ts";
import { print } from "./admin.ts";

export function addDoctor(endisk: Command): void {
  const doctor = endisk
    .command("doctor [FOLDER...]")
    .description("Check this machine, and say what mends each finding; it needs no cluster")
    .option("--host", "check it as a host, also before its first `endisk attach`")
    .option("--json", "print the findings as JSON")
    .action(async (given: string[], options: { host?: true; json?: boolean }) => {
      const { examine, foldersToExamine } = await import("../doctor/examine-io.ts");
      const findings = await examine(foldersToExamine(given), options.host);
      print(options, { findings }, () => verdictText(findings));
      const isIll = findings.some(({ severity }) => severity === "error");
      if (isIll) process.exitCode = exitCode.unhealthy;
    });
  withExamples(
    doctor,
    ["endisk doctor", "checks this machine, its bricks and its attached volumes"],
    ["endisk doctor /srv/disk1", "checks a folder, also before it holds a brick"],
  );
}
