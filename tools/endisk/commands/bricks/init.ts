import type { Command } from "commander";
import { refuseBareMountPoint } from "../../bootstrap/brick-record-io.ts";
import { requireOutsideImage } from "../../bootstrap/container-io.ts";
import { establishIdentity, readIdentity } from "../../data-folder/brick-identity-io.ts";
import { firstRecoveryKeyNotice } from "../../keys/recovery-key-io.ts";
import { requireMachine } from "../../server/machine-needs-io.ts";
import { pidFileIn, takePidFile } from "../../server/pid-file-io.ts";
import { requireSpace, withStartSpace } from "../../server/start-space-io.ts";
import { type BrickCommandOptions, brickOptions, withBrickOptions } from "./brick.ts";

const initHelp = `
Example, for the first of several machines:
  endisk init --data /srv/endisk --listen 10.0.0.1:3320 \\
    --portal 10.0.0.1:3260 --api 10.0.0.1:3280
  endisk brick --data /srv/endisk`;

export function addInit(endisk: Command): void {
  withBrickOptions(endisk.command("init"))
    .option("--json", "print the brick's identity as JSON")
    .addHelpText("after", initHelp)
    .action(async (given: BrickCommandOptions & { json?: boolean }) => {
      const options = { ...brickOptions(given), init: true };
      requireMachine();
      const { dataFolder, log } = options;
      requireOutsideImage(dataFolder);
      if (readIdentity(dataFolder) === null) {
        refuseBareMountPoint(dataFolder);
        requireSpace(dataFolder, 1);
      }
      const pidPath = pidFileIn(dataFolder);
      const pidFile = await withStartSpace(dataFolder, log, () => takePidFile(pidPath));
      try {
        const establish = () => establishIdentity(options);
        const { identity, secret } = await withStartSpace(dataFolder, log, establish);
        const created = `created cluster ${identity.clusterId} with brick 1 in ${dataFolder}`;
        const text = given.json
          ? JSON.stringify(identity, null, 2)
          : `${created}\n${await firstRecoveryKeyNotice(dataFolder, secret)}`;
        process.stdout.write(`${text}\n`);
      } finally {
        pidFile.release();
      }
    });
}
