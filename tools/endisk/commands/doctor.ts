import type { Command } from "commander";
import { exitCode } from "../../exit-codes.ts";
import { installedBricks } from "../../linux/installed-bricks-io.ts";
import { textAt } from "../../linux/optional-files-io.ts";
import { configurationPath, parseConfiguration } from "../command-line/configuration.ts";
import { withExamples } from "../command-line/help.ts";
import { UsageError } from "../command-line/options.ts";
import { error, type Finding, verdictText, warning } from "../doctor/findings.ts";
import { print } from "./admin.ts";
import { configuredBrickOptions } from "./bricks/brick.ts";

export function addDoctor(endisk: Command): void {
  const doctor = endisk
    .command("doctor [FOLDER...]")
    .option("--host", "check it as a host, also before its first `endisk attach`")
    .option("--json", "print the findings as JSON")
    .action(async (given: string[], options: { host?: true; json?: boolean }) => {
      const { examine, foldersToExamine } = await import("../doctor/examine-io.ts");
      const findings = await examine(foldersToExamine(given), options.host);
      const bricks = installedBricks();
      const faults = bricks.flatMap(examineOptions);
      findings.push(...(faults.length > 0 || bricks.length === 0 ? faults : idleSections(bricks)));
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

/** A running brick has read its options long ago, so a mistake would show only at its restart. */
function examineOptions(data: string): Finding[] {
  try {
    configuredBrickOptions({ data, config: configurationPath });
    return [];
  } catch (cause) {
    const isUnreadable = (cause as NodeJS.ErrnoException).path === configurationPath;
    // Other checks report what is wrong with the brick's folder.
    if (!(cause instanceof UsageError) && !isUnreadable) return [];
    const text = `the brick in ${data} cannot start: ${(cause as Error).message}`;
    return [error("options", text, `editor ${configurationPath}`)];
  }
}

/** A section that names no brick has no effect, and may be meant for one. */
function idleSections(bricks: readonly string[]): Finding[] {
  const { sections } = parseConfiguration({
    path: configurationPath,
    text: textAt(configurationPath),
  });
  const idle = [...sections.keys()].filter((folder) => !bricks.includes(folder));
  return idle.map((folder) => {
    const text = `the section [${folder}] has no effect: the bricks are in ${bricks.join(", ")}`;
    return warning("options", text, `editor ${configurationPath}`);
  });
}
