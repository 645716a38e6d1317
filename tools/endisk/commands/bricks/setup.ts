import type { Command } from "commander";
import { withExamples } from "../../command-line/help.ts";
import { recoveryKeyOption } from "../../keys/recovery-key-io.ts";
import type { SetupOptions } from "../../setup/wishes.ts";
import { deviceClassOption } from "./brick.ts";

export function addSetup(endisk: Command): void {
  const setup = endisk
    .command("setup [FOLDER...]")
    .option(
      "--join <HOST[:PORT]>",
      "any machine of the cluster to join; without it, one is created",
    )
    .option("--token-file <FILE>", "file with the join token (default: ask for it)")
    .option(...recoveryKeyOption)
    .option("--address <IP>", "the address at which other bricks reach this machine")
    .option("--portal <IP>", "the address at which hosts log in (default: the same)")
    .option("--capacity <SIZE>", "space that each brick offers (default: 80% of the free space)")
    .option("--domain <NAME>", "failure domain, such as a rack (default: this machine)")
    .option(...deviceClassOption)
    .option("--peer <HOST:PORT...>", "new addresses of the other bricks, if most have changed")
    .option("--spare", "stay empty until a brick is rebuilt, or writes need a second copy")
    .option("--witness", "only vote, as the third beside two machines; needs no FOLDER")
    .action(async (folders: string[], options: SetupOptions) => {
      // Import late: it needs a native library that most commands do not use.
      const { setUpMachine } = await import("./setup-machine.ts");
      await setUpMachine(folders, options);
    });
  withExamples(
    setup,
    ["endisk setup /srv/disk1 /srv/disk2", "creates a cluster, and prints a join token"],
    ["endisk setup /srv/disk1 --join 10.0.0.1", "joins it, on each further machine"],
    ["endisk setup --witness --join 10.0.0.1", "adds a third vote to two machines"],
    ["endisk setup /srv/disk3", "adds a disk to a machine that has bricks"],
    ["endisk setup /srv/disk1 --domain rack2", "changes a stopped brick, and starts it"],
  ).addHelpText("after", "\nIt formats nothing, and you can repeat it if it was interrupted.");
}
