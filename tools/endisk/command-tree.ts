import type { Command } from "commander";
import { exitCodeHelp } from "../exit-codes.ts";
import { withExamples } from "./command-line/help.ts";
import { rootCommand } from "./command-line/root-command.ts";
import { addAudit } from "./commands/accounts/audit.ts";
import { addCertificate } from "./commands/accounts/certificate.ts";
import { addLogin } from "./commands/accounts/login.ts";
import { addSecret } from "./commands/accounts/secret.ts";
import { addApiToken, addUser } from "./commands/accounts/user.ts";
import { addBackup } from "./commands/backups/backup.ts";
import { addBackupServer } from "./commands/backups/backup-server.ts";
import { addRepository } from "./commands/backups/repository.ts";
import { addBrick } from "./commands/bricks/brick.ts";
import { addDiskHealth } from "./commands/bricks/disk-health.ts";
import { addForceQuorum } from "./commands/bricks/force-quorum.ts";
import { addInit } from "./commands/bricks/init.ts";
import { addJoinToken } from "./commands/bricks/join-token.ts";
import { addRebalance } from "./commands/bricks/rebalance.ts";
import { addSetup } from "./commands/bricks/setup.ts";
import { addUp } from "./commands/bricks/up.ts";
import { addUpgrade } from "./commands/bricks/upgrade.ts";
import { addClaim } from "./commands/claim.ts";
import { addCluster } from "./commands/cluster.ts";
import { addCompletion } from "./commands/completion.ts";
import { addCsi } from "./commands/csi.ts";
import { addDoctor } from "./commands/doctor.ts";
import { addDryRuns } from "./commands/dry-run.ts";
import { addEvents } from "./commands/events.ts";
import { addExistOk } from "./commands/exist-ok.ts";
import { addAttach } from "./commands/hosts/attach.ts";
import { addCredential } from "./commands/hosts/credential.ts";
import { addDiscovery, addHost } from "./commands/hosts/host.ts";
import { addJob } from "./commands/job.ts";
import { explainLocalCommands } from "./commands/local-commands.ts";
import { addMirror } from "./commands/mirrors/mirror.ts";
import { addSite } from "./commands/mirrors/site.ts";
import { addNotify } from "./commands/notify.ts";
import { addProject } from "./commands/project.ts";
import { addProxmox } from "./commands/proxmox/proxmox.ts";
import { addReport } from "./commands/report.ts";
import { addRescue } from "./commands/rescue.ts";
import { addSnapshot } from "./commands/snapshots/snapshot.ts";
import { addStatus } from "./commands/status.ts";
import { addVolume } from "./commands/volumes/volume.ts";

/** Every command of `endisk`. */
export function endiskCommands(): Command {
  return rootCommand(addAll);
}

function addAll(endisk: Command): void {
  withExamples(
    endisk,
    ["endisk up", "runs three bricks here, with a volume"],
    ["endisk status", "says whether all is well"],
    ["endisk volume create db --size 200GiB", "creates another volume"],
    ["endisk volume create --help", "lists its options"],
  ).addHelpText("after", exitCodeHelp);
  endisk.commandsGroup("Run a cluster:");
  addUp(endisk);
  addSetup(endisk);
  addInit(endisk);
  addBrick(endisk);
  addJoinToken(endisk);
  addCluster(endisk);
  addRebalance(endisk);
  addSecret(endisk);
  addUpgrade(endisk);
  endisk.commandsGroup("See how it is:");
  addStatus(endisk);
  addEvents(endisk);
  addJob(endisk);
  addDoctor(endisk);
  addNotify(endisk);
  addDiskHealth(endisk);
  addReport(endisk);
  endisk.commandsGroup("Manage volumes and who may use them:");
  addVolume(endisk);
  addSnapshot(endisk);
  addAttach(endisk);
  addCsi(endisk);
  addClaim(endisk);
  addProxmox(endisk);
  addHost(endisk);
  addDiscovery(endisk);
  addProject(endisk);
  endisk.commandsGroup("Back volumes up outside the cluster:");
  addRepository(endisk);
  addBackup(endisk);
  addBackupServer(endisk);
  endisk.commandsGroup("Mirror volumes to a second site:");
  addSite(endisk);
  addMirror(endisk);
  endisk.commandsGroup("Let people and programs in:");
  addLogin(endisk);
  addUser(endisk);
  addApiToken(endisk);
  addCredential(endisk);
  addAudit(endisk);
  addCertificate(endisk);
  endisk.commandsGroup("Other commands:");
  addForceQuorum(endisk);
  addRescue(endisk);
  addCompletion(endisk);
  addDryRuns(endisk);
  addExistOk(endisk);
  explainLocalCommands(endisk);
  endisk.helpCommand("help [command]", "Show the help of a command");
}
