import { Command } from "commander";
import { buildVersion } from "../../brick/build-version-io.ts";
import { exitCodeHelp } from "../exit-codes.ts";
import { helpStyle, withExamples } from "./command-line/help.ts";

/**
 * Loading the files of all commands takes several times the CPU time of running one. So this table
 * has what `endisk --help` shows, and a command's files are loaded only when it is called.
 */

export type AddCommand = (endisk: Command) => void;
type Row = readonly [description: string, load: () => Promise<AddCommand>];

/** The commands by their heading in the help, and by their name and arguments. */
const table: Readonly<Record<string, Readonly<Record<string, Row>>>> = {
  "Run a cluster:": {
    up: [
      "Run a whole cluster on this machine, in the foreground",
      async () => (await import("./commands/bricks/up.ts")).addUp,
    ],
    "setup [FOLDER]": [
      "Make this machine part of a cluster, with a brick in each folder, as services",
      async () => (await import("./commands/bricks/setup.ts")).addSetup,
    ],
    init: [
      "Create a cluster with one brick, which `endisk brick --data DIR` then runs",
      async () => (await import("./commands/bricks/init.ts")).addInit,
    ],
    brick: [
      "Run one brick, or manage the bricks of a cluster",
      async () => (await import("./commands/bricks/brick.ts")).addBrick,
    ],
    "join-token": [
      "Print a token with which a new machine or brick can join",
      async () => (await import("./commands/bricks/join-token.ts")).addJoinToken,
    ],
    cluster: [
      "Show or change the settings of the whole cluster",
      async () => (await import("./commands/cluster.ts")).addCluster,
    ],
    "rebalance <MODE>": [
      "Set when data moves to new bricks: off, idle (the default) or on",
      async () => (await import("./commands/bricks/rebalance.ts")).addRebalance,
    ],
    secret: [
      "Manage the cluster's secret",
      async () => (await import("./commands/accounts/secret.ts")).addSecret,
    ],
    upgrade: [
      "Restart one machine after the other into the build that is installed on it",
      async () => (await import("./commands/bricks/upgrade.ts")).addUpgrade,
    ],
  },
  "See how it is:": {
    status: [
      "Show whether all is well, what to do if not, and how far long jobs are",
      async () => (await import("./commands/status.ts")).addStatus,
    ],
    "space [VOLUME]": [
      "Show what holds the used space, the largest volume first",
      async () => (await import("./commands/space.ts")).addSpace,
    ],
    top: [
      "Show IOPS, throughput and latency by volume, host and brick, now or in the past",
      async () => (await import("./commands/top.ts")).addTop,
    ],
    events: [
      "Show what has happened in the cluster, oldest first",
      async () => (await import("./commands/events.ts")).addEvents,
    ],
    job: [
      "Show long work, such as a rebuild or a verify",
      async () => (await import("./commands/job.ts")).addJob,
    ],
    "doctor [FOLDER]": [
      "Check this machine, and say what mends each finding; it needs no cluster",
      async () => (await import("./commands/doctor.ts")).addDoctor,
    ],
    notify: [
      "Be told of problems by webhook or mail",
      async () => (await import("./commands/notify.ts")).addNotify,
    ],
    "disk-health [DIR]": [
      "Ask the disks under this machine's bricks for their health; needs root",
      async () => (await import("./commands/bricks/disk-health.ts")).addDiskHealth,
    ],
    "report [FILE]": [
      "Write a support bundle without secrets, also if the cluster is down",
      async () => (await import("./commands/report.ts")).addReport,
    ],
  },
  "Manage volumes and who may use them:": {
    volume: [
      "Manage volumes and the hosts that may use them",
      async () => (await import("./commands/volumes/volume.ts")).addVolume,
    ],
    snapshot: [
      "Keep volumes as they are now, to clone them or roll them back later",
      async () => (await import("./commands/snapshots/snapshot.ts")).addSnapshot,
    ],
    "mount <VOLUME> <DIR>": [
      "Show the files of a snapshot, recovery point or backup, read-only",
      async () => (await import("./commands/snapshots/mount.ts")).addMount,
    ],
    "unmount <DIR>": [
      "End what `endisk mount` shows in a folder",
      async () => (await import("./commands/snapshots/mount.ts")).addUnmount,
    ],
    "attach <NAME>": [
      "Make a volume a disk of this Linux host, with CHAP and several paths",
      async () => (await import("./commands/hosts/attach.ts")).addAttach,
    ],
    "detach <NAME>": [
      "Remove a volume's disk from this host, and give up the access; the data stays",
      async () => (await import("./commands/hosts/attach.ts")).addAttach,
    ],
    csi: [
      "Run the CSI driver for Kubernetes; the Helm chart starts both parts",
      async () => (await import("./commands/csi.ts")).addCsi,
    ],
    claim: [
      "Bring back Kubernetes' claims, and print their manifests",
      async () => (await import("./commands/claim.ts")).addClaim,
    ],
    proxmox: [
      "Keep the disks of Proxmox VE's guests in END",
      async () => (await import("./commands/proxmox/proxmox.ts")).addProxmox,
    ],
    host: [
      "Manage hosts and their CHAP credentials",
      async () => (await import("./commands/hosts/host.ts")).addHost,
    ],
    discovery: [
      "Manage the CHAP credentials of discovery sessions",
      async () => (await import("./commands/hosts/host.ts")).addDiscovery,
    ],
    project: [
      "Manage projects (tenants) and their quotas",
      async () => (await import("./commands/project.ts")).addProject,
    ],
  },
  "Back volumes up outside the cluster:": {
    repository: [
      "Manage the places outside the cluster where backups are kept",
      async () => (await import("./commands/backups/repository.ts")).addRepository,
    ],
    backup: [
      "Keep volumes outside the cluster, and get them back",
      async () => (await import("./commands/backups/backup.ts")).addBackup,
    ],
    "backup-server": [
      "Store another cluster's backups on this machine; it needs no cluster here",
      async () => (await import("./commands/backups/backup-server.ts")).addBackupServer,
    ],
  },
  "Mirror volumes to a second site:": {
    site: [
      "Pair this cluster with other clusters, for mirroring",
      async () => (await import("./commands/mirrors/site.ts")).addSite,
    ],
    mirror: [
      "Mirror volumes to another site, and fail over to it",
      async () => (await import("./commands/mirrors/mirror.ts")).addMirror,
    ],
  },
  "Let people and programs in:": {
    login: [
      "Print a link to the dashboard with which one person can choose a password",
      async () => (await import("./commands/accounts/login.ts")).addLogin,
    ],
    user: [
      "Manage the users of the dashboard",
      async () => (await import("./commands/accounts/user.ts")).addUser,
    ],
    "api-token": [
      "Manage the tokens with which programs use the HTTP API",
      async () => (await import("./commands/accounts/user.ts")).addApiToken,
    ],
    credential: [
      "List and revoke API tokens, login links, join tokens and sessions",
      async () => (await import("./commands/hosts/credential.ts")).addCredential,
    ],
    audit: [
      "Show who signed in, changed something, read a snapshot or was refused",
      async () => (await import("./commands/accounts/audit.ts")).addAudit,
    ],
    certificate: [
      "Manage the certificate that all bricks show to browsers",
      async () => (await import("./commands/accounts/certificate.ts")).addCertificate,
    ],
  },
  "Other commands:": {
    "force-quorum": [
      "Let the bricks that still run go on, after most voters were lost for good",
      async () => (await import("./commands/bricks/force-quorum.ts")).addForceQuorum,
    ],
    "rescue [VOLUME]": [
      "Get volumes back from the folders of stopped bricks, when no cluster can run",
      async () => (await import("./commands/rescue.ts")).addRescue,
    ],
    "completion <SHELL>": [
      "Print a script with which a shell completes commands: bash, zsh, fish",
      async () => (await import("./commands/completion.ts")).addCompletion,
    ],
  },
};

export const commandRows = Object.entries(table).flatMap(([heading, rows]) =>
  Object.entries(rows).map(([usage, [description, load]]) => {
    return { name: usage.split(" ")[0]!, usage, heading, description, load };
  }),
);

/** The program `endisk` with the commands that `adders` give it, described as in the table. */
export function programWith(adders: readonly AddCommand[]): Command {
  const endisk = new Command("endisk")
    .description("END, the Expandable Network Disk: replicated thin disks over iSCSI")
    .version(buildVersion)
    .enablePositionalOptions()
    .configureHelp(helpStyle);
  withExamples(
    endisk,
    ["endisk up", "runs three bricks here, with a volume"],
    ["endisk status", "says whether all is well"],
    ["endisk volume create db --size 200GiB", "creates another volume"],
    ["endisk volume create --help", "lists its options"],
  ).addHelpText("after", exitCodeHelp);
  for (const add of new Set(adders)) add(endisk);
  for (const { name, heading, description } of commandRows) {
    const command = endisk.commands.find((each) => each.name() === name);
    command?.description(description).helpGroup(heading);
  }
  const lastHeading = commandRows.at(-1)!.heading;
  return endisk
    .commandsGroup(lastHeading)
    .helpCommand("help [command]", "Show the help of a command");
}

/** A program that can only list its commands, and tell its version. */
export function overview(): Command {
  return programWith(
    commandRows.map(
      ({ usage }) =>
        (endisk) =>
          endisk.command(usage),
    ),
  );
}
