import { Command } from "commander";
import { UsageError } from "../../tools/endisk/command-line/options.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { addBackup } from "./backup/backup.ts";
import { addCodedVolume } from "./codes/coded-volume.ts";
import { addCodes } from "./codes/codes.ts";
import { addFloor } from "./floor/floor.ts";
import { addNetwork } from "./floor/network.ts";
import { addHardware } from "./hardware/hardware-command.ts";
import { addJobs } from "./jobs/jobs-command.ts";
import { addGarbage } from "./large/garbage.ts";
import { addLists } from "./large/lists.ts";
import { addReboot } from "./large/reboot.ts";
import { addMirror } from "./mirror/mirror.ts";
import { addSmokeAndMirrors } from "./smoke-and-mirrors/smoke-and-mirrors.ts";
import { addSnapshots } from "./snapshots/snapshots.ts";
import { addColdStart } from "./start-up/cold-start.ts";
import { addStartUp } from "./start-up/start-up.ts";
import { addTransfer } from "./transfer/transfer.ts";

/** `npm run bench`: the benchmarks that measure END on this machine. */

const bench = new Command("bench").description("Measure END on this machine");
addJobs(bench);
addHardware(bench);
addFloor(bench);
addNetwork(bench);
addStartUp(bench);
addColdStart(bench);
addGarbage(bench);
addReboot(bench);
addLists(bench);
addSnapshots(bench);
addBackup(bench);
addTransfer(bench);
addMirror(bench);
addSmokeAndMirrors(bench);
addCodes(bench);
addCodedVolume(bench);
bench.addHelpText("after", "\n`npm run bench -- jobs --help` lists the options of jobs.");

try {
  await bench.parseAsync();
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  process.stderr.write(`${error.message}\n`);
  process.exitCode = exitCode.usage;
}
