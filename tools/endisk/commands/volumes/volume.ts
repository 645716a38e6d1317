import type { Command } from "commander";
import { exactSizeText, sizeText } from "../../../../brick/metrics/size-text.ts";
import { attachedHostPrefix } from "../../../../control/api/attach-protocol.ts";
import type { ReplyOf } from "../../../../control/api/client/api-call.ts";
import { strayText } from "../../../../control/api/resources/class-text.ts";
import type { DeletedVolume, Volume } from "../../../../control/api/resources/cluster-resources.ts";
import { conditionTexts } from "../../../../control/api/resources/volume-condition.ts";
import { counted } from "../../../../control/state/counted-text.ts";
import { grantNote } from "../../../../control/state/hosts/access-schema.ts";
import { projectName, volumeName } from "../../../../control/state/values.ts";
import { readChapSecret } from "../../client/chap-secret-io.ts";
import { timeText } from "../../command-line/health-text.ts";
import {
  initiatorNameSchema,
  lunSchema,
  parseOption,
  parseOptional,
  UsageError,
  volumeSizeOption,
} from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import { table } from "../../command-line/table.ts";
import { keepSchema } from "../../command-line/time-options.ts";
import { type AdminOptions, ask, askAndPrint, print, withClusterOptions } from "../admin.ts";
import { ownedTable } from "../backups/backup-text.ts";
import { addAttachToken } from "../hosts/attach.ts";
import { grantWords } from "../hosts/host.ts";
import { addMove } from "../project.ts";
import { addPointInTime } from "../snapshots/point-in-time.ts";
import { volumesText } from "../status.ts";
import { waitForClass, waitForCoding, waitForCopies } from "../wait-for-job.ts";
import {
  type NewVolumeOptions,
  newVolumeFields,
  withNewVolumeOptions,
} from "./new-volume-options.ts";
import {
  addVolumeCodes,
  codingText,
  type ProtectionOptions,
  protectionFields,
  volumeClassOption,
} from "./volume-codes.ts";
import { addVolumeLabel, labelFilterIn, labelsText, withLabelFilter } from "./volume-label.ts";
import { addVolumeLimit, limitText } from "./volume-limit.ts";
import { addVolumePin, pinText } from "./volume-pin.ts";
import { addVolumeTransfer } from "./volume-transfer.ts";

type CreateOptions = NewVolumeOptions & { keep?: string; allow?: string[] };

type ResizeOptions = AdminOptions & {
  size?: string;
  shrink?: boolean;
  acceptLoss?: true;
  force?: boolean;
};

export function addVolume(endisk: Command): void {
  const volume = endisk.command("volume");

  const create = withClusterOptions(
    volume.command("create <NAME>").description("Create a thin volume"),
  ).option("--size <SIZE>", "size that hosts see", "1TiB");
  withNewVolumeOptions(create)
    .option("--keep <RULE>", "take snapshots on a schedule, as in hourly=48,daily=14")
    .option("--allow <HOST...>", "known hosts that may use it");
  create.action(async (given: string, options: CreateOptions) => {
    const fields = {
      ...newVolumeFields(given, options),
      sizeBytes: volumeSizeOption("--size", options.size, sayNote),
      keep: parseOptional("--keep", options.keep, keepSchema) ?? undefined,
      hosts: options.allow?.map((host) => parseOption("--allow", host, initiatorNameSchema)),
    };
    await askAndPrint(options, "POST /v1/volumes", fields, protectionText);
    if (options.encrypt && !options.json) {
      const lost =
        "if the systems of all machines are lost, only the recovery key opens this volume";
      sayNote(`${lost}: keep what \`endisk secret recovery-key\` prints`);
    }
  });

  withLabelFilter(withClusterOptions(volume.command("list").description("List the volumes")))
    .option("--deleted", "list deleted volumes that can still be restored")
    .action(list);

  withClusterOptions(volume.command("show <NAME>").description("Show one volume")).action(
    async (given: string, options: AdminOptions) => {
      const name = parseOption("NAME", given, volumeName);
      const { detailsText } = await import("./volume-details.ts");
      await askAndPrint(options, "GET /v1/volumes/{name}", { name }, (shown) => {
        const parts = [
          volumesText([shown]),
          `volume ${name} has the uuid ${shown.uuid} and the WWN ${shown.wwn}`,
          shown.condition === "ok" ? null : `volume ${name}: ${conditionTexts[shown.condition]}`,
          sourceText(shown),
          codingText(shown),
          strayText(shown),
          pinText(shown),
          limitText(shown),
          labelsText(shown),
          accessText(shown),
          ...detailsText(shown, Date.now()),
        ];
        return parts.filter((part) => part !== null).join("\n\n");
      });
    },
  );

  withClusterOptions(
    volume
      .command("resize <NAME>")
      .description("Change the size of a volume; it can grow while it is in use"),
  )
    .option("--size <SIZE>", "new size (required)")
    .option("--shrink", "allow a smaller size; data beyond the new end is lost for good")
    .option("--force", "shrink it even while hosts use it")
    .option("--accept-loss", "shrink it even if a partition, GPT or file system reaches further")
    .addHelpText(
      "after",
      "\nBefore --shrink, shrink the file system on the volume to less than the new size, and log out.",
    )
    .action(async (given: string, options: ResizeOptions) => {
      const name = parseOption("NAME", given, volumeName);
      const sizeBytes = volumeSizeOption("--size", options.size, sayNote);
      const { shrink, force, acceptLoss } = options;
      const fields = { name, sizeBytes, shrink, force, acceptLoss };
      await askAndPrint(options, "POST /v1/volumes/{name}/resize", fields, (resized) =>
        volumesText([resized]),
      );
    });

  withClusterOptions(
    volume
      .command("set <NAME>")
      .description(
        "Change a volume's copies, code, compression or device class while it is in use",
      ),
  )
    .option("--copies <N>", "number of bricks that keep a copy; with a code, give --code too")
    .option("--code <K+M>", "erasure code for cold data, such as 4+2, or off")
    .option("--compress", "compress cold data")
    .option("--no-compress", "compress no further data")
    .option(...volumeClassOption)
    .option("--wait", "convert what is there now, cold or not, and show the progress to the end")
    .action(setProtection);

  addVolumeCodes(volume);
  addRename(volume);
  addMove(volume, "volume", volumeName);
  addVolumePin(volume);
  addVolumeLimit(volume);
  addVolumeLabel(volume);
  addPointInTime(volume);
  addVolumeTransfer(volume);
  addDeletion(volume);
  addAttachToken(volume);
  addAccess(volume);
}

function list(options: AdminOptions & { deleted?: boolean; label?: string }): Promise<void> {
  const label = labelFilterIn(options);
  if (options.deleted !== true) {
    return askAndPrint(options, "GET /v1/volumes", { label }, ({ items }) => volumesText(items));
  }
  return askAndPrint(options, "GET /v1/deleted-volumes", {}, ({ items }) => deletedText(items));
}

const renameHelp = `
The volume's iSCSI target gets the new name, so hosts must log in to that one. Its WWN, access,
snapshots, schedules, backups and mirror stay with it, and not with its old name.`;

function addRename(volume: Command): void {
  withClusterOptions(
    volume
      .command("rename <NAME> <NEW>")
      .description("Give a volume that is not in use another name"),
  )
    .option("--force", "rename it even while hosts use it; those at its own target lose it")
    .addHelpText("after", renameHelp)
    .action(async (given: string, asked: string, options: AdminOptions & { force?: boolean }) => {
      const name = parseOption("NAME", given, volumeName);
      const to = parseOption("NEW", asked, volumeName);
      const fields = { name, to, force: options.force };
      await askAndPrint(
        options,
        "POST /v1/volumes/{name}/rename",
        fields,
        (renamed) => `${volumesText([renamed])}\n\nhosts find it at ${renamed.target} now`,
      );
    });
}

type SetOptions = AdminOptions & ProtectionOptions & { wait?: boolean };

async function setProtection(given: string, options: SetOptions): Promise<void> {
  const name = parseOption("NAME", given, volumeName);
  const { wait = false } = options;
  const fields = protectionFields(options);
  const isColdForm = (fields.code ?? fields.compress) !== undefined;
  const isPlacement = (fields.copies ?? fields.deviceClass) !== undefined;
  if (!isColdForm && !isPlacement && !wait) {
    throw new UsageError(
      "give --copies, --code, --compress, --no-compress, --device-class or --wait",
    );
  }
  const now = wait && (isColdForm || !isPlacement);
  let value = await ask(options, "POST /v1/volumes/{name}/set", { name, ...fields, now });
  if (now) value = await waitForCoding(options, value);
  if (wait) value = await waitForCopies(options, value);
  if (wait) value = await waitForClass(options, value);
  const notes = [protectionText(value), codingText(value), strayText(value)].filter(Boolean);
  const isMaking = value.copiesMade < value.copies || value.placement?.moving;
  const next = isMaking ? "\n\n`endisk status --watch` shows how far the copies are" : "";
  print(options, value, () => notes.join("\n\n") + next);
}

/** Shows a volume, with a warning if it has only one copy. */
export function protectionText(volume: Volume): string {
  const warning = `\n\nvolume ${volume.name} has one copy of its data: the loss of one disk loses data for good`;
  return `${volumesText([volume])}${volume.copies > 1 ? "" : warning}`;
}

function sourceText({ name, readOnly, source = {} }: Volume): string | null {
  const { volume, snapshot, backup } = source;
  const facts = [
    ...(readOnly ? ["is read-only"] : []),
    ...(volume ? [`is a clone of ${volume}${snapshot ? `, from snapshot ${snapshot}` : ""}`] : []),
    ...(backup ? [`is being restored from backup ${backup}`] : []),
  ];
  return facts.length === 0 ? null : `volume ${name} ${facts.join(", and ")}`;
}

/** Reports a delete. Without `kept` it is final. `now` is true if the user asked for that. */
export function deletionText(
  name: string,
  kept: { restorableUntil: string } | undefined,
  now: boolean,
): string {
  if (kept !== undefined) {
    return `volume ${name} is deleted; until ${timeText(kept.restorableUntil)} \`endisk volume undelete ${name}\` brings it back`;
  }
  const why = now ? "" : " at once, because the bricks are nearly full; it cannot be restored";
  return `volume ${name} is destroyed${why}`;
}

/** Says what becomes of a deleted volume's snapshots, or nothing if it has none. */
function snapshotsFateText(reply: ReplyOf<"POST /v1/volumes/{name}/delete">): string {
  const { uuid, deleted, snapshots } = reply;
  if (snapshots === 0) return "";
  const its = `its ${counted(snapshots, "snapshot")}`;
  if (deleted === undefined || deleted.keepSnapshots) {
    return `\nEND keeps ${its}; \`endisk volume clone ${uuid} NEW --from SNAPSHOT\` makes a volume of one`;
  }
  return `\n${its} will be destroyed with it; \`endisk volume destroy ${uuid} --keep-snapshots\` destroys the volume alone`;
}

type DeleteOptions = AdminOptions &
  Partial<Record<"force" | "now" | "keepSnapshots" | "withSnapshots", boolean>>;

function addDeletion(volume: Command): void {
  withClusterOptions(
    volume
      .command("delete <NAME>")
      .description(
        "Delete a volume that is not in use; it can be restored for a day, space permitting",
      ),
  )
    .option("--force", "delete it even while hosts use it")
    .option("--now", "destroy the data at once; for a deleted volume, use `volume destroy`")
    .option("--with-snapshots", "with --now: destroy its snapshots too")
    .option("--keep-snapshots", "keep its snapshots; otherwise they are destroyed with it")
    .action(async (given: string, options: DeleteOptions) => {
      const name = parseOption("NAME", given, volumeName);
      const { force = false, now = false, keepSnapshots, withSnapshots } = options;
      await askAndPrint(
        options,
        "POST /v1/volumes/{name}/delete",
        { name, force, now, keepSnapshots, withSnapshots },
        (reply) => deletionText(name, reply.deleted, now) + snapshotsFateText(reply),
      );
    });

  withClusterOptions(
    volume
      .command("destroy <NAME>")
      .description("Destroy a deleted volume for good, by its name or UUID"),
  )
    .option("--keep-snapshots", "keep its snapshots; otherwise they are destroyed with it")
    .action(async (given: string, options: DeleteOptions) => {
      const volume = parseOption("NAME", given, volumeName);
      await askAndPrint(
        options,
        "POST /v1/deleted-volumes/{volume}/destroy",
        { volume, keepSnapshots: options.keepSnapshots },
        (reply) => `deleted volume ${volume} is destroyed${snapshotsFateText(reply)}`,
      );
    });

  withClusterOptions(
    volume.command("undelete <NAME>").description("Restore a deleted volume by its name or UUID"),
  )
    .option("--as <NAME>", "new name, if another volume now has the old one")
    .action(async (given: string, options: AdminOptions & { as?: string }) => {
      const volume = parseOption("NAME", given, volumeName);
      const as = parseOptional("--as", options.as, volumeName) ?? undefined;
      await askAndPrint(
        options,
        "POST /v1/deleted-volumes/{volume}/restore",
        { volume, as },
        (restored) => volumesText([restored]),
      );
    });
}

function deletedText(volumes: readonly DeletedVolume[]): string {
  if (volumes.length === 0) return "no deleted volumes";
  const rows = volumes.map((volume) => [
    volume.name,
    exactSizeText(volume.sizeBytes),
    sizeText(volume.usedBytes),
    timeText(volume.deletedAt),
    timeText(volume.restorableUntil),
    volume.uuid,
  ]);
  const heads = ["volume", "size", "used", "deleted", "can be restored until", "uuid"];
  return ownedTable(heads, rows, volumes);
}

type AccessOptions = AdminOptions & { auth: boolean; loopback?: boolean; force?: boolean };
type AllowOptions = AccessOptions & {
  lun?: string | false;
  exclusive?: boolean;
  readOnly?: boolean;
  secretFile?: string;
  note?: string;
  hostProject?: string;
};

const allowHelp = `
On a network, the host must first be known, with a secret:
  endisk host add iqn.1993-08.org.debian:01:4f2a --generate
  endisk volume allow disk0 iqn.1993-08.org.debian:01:4f2a

With --secret-file it need not be known. Its CHAP user is then its iSCSI name.
For a host that is allowed already, the terms that you do not name stay.`;

const forgetHelp = `
First stop the virtual machine, reboot the host, or unmount the disk and log out there.
Then the host no longer holds the volume, and may log in again after a forced command.
NAME may also be that of a deleted or destroyed volume.`;

function addAccess(volume: Command): void {
  const everyone = "everyone at every portal, without authentication";
  withClusterOptions(
    volume
      .command("allow <NAME> [HOST]")
      .description("Let a host use a volume; from then on, only those that are allowed can"),
  )
    .option("--lun <N>", "also offer the volume as this LUN of the common target")
    .option("--no-lun", "take that LUN away")
    .option("--exclusive", "refuse if another host has access, and let none in later")
    .option("--no-exclusive", "let other hosts in again")
    .option("--read-only", "the host can neither write nor reserve")
    .option("--no-read-only", "let the host write again")
    .option("--secret-file <FILE>", "CHAP secret of this grant alone; - reads standard input")
    .option("--note <TEXT>", "text to show with the grant")
    .option("--host-project <PROJECT>", "the host is of this other project, which gets the data")
    .option("--no-auth", `allow ${everyone}`)
    .option(
      "--loopback",
      "allow root and the brick's user at loopback portals, as for a new volume",
    )
    .option("--force", "even if a host that is logged in loses the volume by it")
    .addHelpText("after", allowHelp)
    .action(async (given: string, host: string | undefined, options: AllowOptions) => {
      const { exclusive, readOnly, secretFile } = options;
      const lun =
        options.lun === false
          ? null
          : (parseOptional("--lun", options.lun, lunSchema) ?? undefined);
      if (lun !== undefined && host === undefined) {
        throw new UsageError("--lun needs a HOST, which sees the volume as that LUN");
      }
      const who = accessFields(given, host, options);
      const note = parseOptional("--note", options.note, grantNote) ?? undefined;
      const secret =
        secretFile === undefined
          ? undefined
          : readChapSecret("--secret-file", secretFile).toString();
      const hostProject =
        parseOptional("--host-project", options.hostProject, projectName) ?? undefined;
      const fields = { ...who, lun, exclusive, readOnly, secret, note, hostProject };
      await askAndPrint(options, "POST /v1/volumes/{name}/allow", fields, accessText);
    });

  withClusterOptions(
    volume
      .command("deny <NAME> [HOST]")
      .description("Revoke a host's access to a volume, and wait until its commands are fenced"),
  )
    .option("--no-auth", `revoke the access of ${everyone}`)
    .option("--force", "even while the host uses the volume; its sessions end for good")
    .action(async (given: string, host: string | undefined, options: AccessOptions) => {
      const fields = accessFields(given, host, options);
      const denied = await ask(options, "POST /v1/volumes/{name}/deny", fields);
      print(options, denied, () => accessText(denied));
      if (denied.claim === undefined || !fields.to.startsWith(attachedHostPrefix)) return;
      sayNote(
        `if Kubernetes has attached claim ${denied.claim} to that node, the grant returns in about a minute, unless you delete the node or taint it with node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`,
      );
    });

  withClusterOptions(
    volume
      .command("forget-host <NAME> <HOST>")
      .description("Declare that a host which is away or fenced has stopped using a volume"),
  )
    .addHelpText("after", forgetHelp)
    .action(async (given: string, host: string, options: AdminOptions) => {
      const fields = {
        name: parseOption("NAME", given, volumeName),
        host: parseOption("HOST", host, initiatorNameSchema),
      };
      const text = ({ sessions }: { sessions: number }) =>
        sessions === 0
          ? `nothing to forget: ${fields.host} is neither away nor fenced at volume ${fields.name}`
          : `forgot ${counted(sessions, "old session")} of ${fields.host} at volume ${fields.name}`;
      await askAndPrint(options, "POST /v1/volumes/{name}/forget-host", fields, text);
    });
}

function accessFields(given: string, host: string | undefined, options: AccessOptions) {
  const name = parseOption("NAME", given, volumeName);
  const kinds = [host !== undefined, !options.auth, options.loopback === true];
  if (kinds.filter((isGiven) => isGiven).length !== 1) {
    throw new UsageError(
      "give one of these: the iSCSI name of a HOST, --no-auth or, to allow, --loopback",
    );
  }
  const others = options.auth ? "loopback" : "everyone";
  return {
    name,
    to: parseOptional("HOST", host, initiatorNameSchema) ?? others,
    force: options.force,
  };
}

function accessText({ name, access, allowed }: Volume): string {
  const rows = allowed.map((grant) => [
    grant.host,
    grant.lun ?? "-",
    grantWords(grant).join(", ") || "-",
    grant.note ?? "-",
  ]);
  const hosts =
    rows.length === 0
      ? []
      : [table(["allowed host", "LUN of the common target", "grant", "note"], rows)];
  const general = {
    everyone: [`volume ${name} is open to everyone at every portal, without authentication`],
    loopback: [`volume ${name} is open at loopback portals only, to root and the brick's user`],
    nobody: [`nobody may use volume ${name}`],
    named: [],
  };
  return [...general[access], ...hosts].join("\n");
}
