import type { Command } from "commander";
import { exactSizeText, sizeText } from "../../../brick/metrics/size-text.ts";
import type { DeletedVolumeSummary, VolumeSummary } from "../../../control/api/api.ts";
import type { ApiClient } from "../../../control/api/client/api-client-io.ts";
import { volumeName } from "../../../control/state/values.ts";
import {
  copiesSchema,
  initiatorNameSchema,
  lunSchema,
  parseOption,
  parseOptional,
  UsageError,
  volumeSizeOption,
} from "../command-line/options.ts";
import { sayNote } from "../command-line/output-io.ts";
import { table } from "../command-line/table.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { timeText } from "../command-line/health-text.ts";
import { volumesText } from "./status.ts";
import { addVolumePast } from "./volume-past.ts";
import { addVolumePin, pinText } from "./volume-pin.ts";
import { waitForCopies } from "./wait-for-job.ts";

type CreateOptions = AdminOptions & { size: string; copies: string; encrypt?: boolean };
type ResizeOptions = AdminOptions & { size?: string; shrink?: boolean; force?: boolean };

export function addVolume(endisk: Command): void {
  const volume = endisk
    .command("volume")
    .description("Manage volumes and the initiators that may use them");

  withClusterOptions(volume.command("create <NAME>").description("Create a thin volume"))
    .option("--size <SIZE>", "size that initiators see", "1TiB")
    .option("--copies <N>", "number of bricks that keep a copy of the data", "2")
    .option("--encrypt", "encrypt the data; this cannot be changed later")
    .action(async (given: string, options: CreateOptions) => {
      const name = parseOption("NAME", given, volumeName);
      const size = volumeSizeOption("--size", options.size, sayNote);
      const copies = parseOption("--copies", options.copies, copiesSchema);
      const encrypt = options.encrypt === true;
      const value = await ask(options, (client) =>
        client.volumeCreate(name, size, copies, encrypt),
      );
      print(options, value, () => `${volumesText([value])}${singleCopyText(value)}`);
    });

  withClusterOptions(volume.command("list").description("List the volumes"))
    .option("--deleted", "list deleted volumes that can still be restored")
    .action(async (options: AdminOptions & { deleted?: boolean }) => {
      const { volumes, deleted } = await ask(options, (client) => client.volumeList());
      if (options.deleted === true) print(options, deleted, () => deletedText(deleted));
      else print(options, volumes, () => volumesText(volumes));
    });

  withClusterOptions(volume.command("show <NAME>").description("Show one volume")).action(
    async (given: string, options: AdminOptions) => {
      const name = parseOption("NAME", given, volumeName);
      const value = await ask(options, (client) => client.volumeShow(name));
      const pin = pinText(value);
      const parts = [volumesText([value]), ...(pin === null ? [] : [pin]), accessText(value)];
      print(options, value, () => parts.join("\n\n"));
    },
  );

  withClusterOptions(
    volume
      .command("resize <NAME>")
      .description("Change the size of a volume; it can grow while it is in use"),
  )
    .option("--size <SIZE>", "new size (required)")
    .option("--shrink", "allow a smaller size; data beyond the new end is lost for good")
    .option("--force", "shrink it even while initiators use it")
    .addHelpText(
      "after",
      "\nBefore --shrink, shrink the file system on the volume to less than the new size, and log out.",
    )
    .action(async (given: string, options: ResizeOptions) => {
      const name = parseOption("NAME", given, volumeName);
      const size = volumeSizeOption("--size", options.size, sayNote);
      const { shrink = false, force = false } = options;
      const value = await ask(options, (client) => client.volumeResize(name, size, shrink, force));
      print(options, value, () => volumesText([value]));
    });

  withClusterOptions(
    volume
      .command("set <NAME>")
      .description("Change how many bricks keep a copy of a volume's data"),
  )
    .option("--copies <N>", "number of bricks (required)")
    .option("--wait", "show the progress, and end once all data have their copies")
    .action(protect);

  addRename(volume);
  addVolumePin(volume);
  addVolumePast(volume);
  addDeletion(volume);
  addAccess(volume);
}

const renameHelp = `
The volume's iSCSI target gets the new name, so hosts must log in to that one. Its WWN, access,
snapshots, schedules and backups stay as they are.`;

function addRename(volume: Command): void {
  withClusterOptions(
    volume
      .command("rename <NAME> <NEW>")
      .description("Give a volume that is not in use another name"),
  )
    .option("--force", "rename it even while initiators use it; those at its own target lose it")
    .addHelpText("after", renameHelp)
    .action(async (given: string, asked: string, options: AdminOptions & { force?: boolean }) => {
      const name = parseOption("NAME", given, volumeName);
      const to = parseOption("NEW", asked, volumeName);
      const force = options.force === true;
      const value = await ask(options, (client) => client.volumeRename(name, to, force));
      print(
        options,
        value,
        () => `${volumesText([value])}\n\nhosts find it at ${value.target} now`,
      );
    });
}

type ProtectOptions = AdminOptions & { copies?: string; wait?: boolean };

async function protect(given: string, options: ProtectOptions): Promise<void> {
  const name = parseOption("NAME", given, volumeName);
  const copies = parseOption("--copies", options.copies, copiesSchema);
  const asked = await ask(options, (client) => client.volumeProtect(name, copies));
  const value = options.wait === true ? await waitForCopies(options, asked) : asked;
  const isMaking = value.copiesMade < value.copies;
  const next = isMaking ? "\n\n`endisk status --watch` shows how far the copies are" : "";
  print(options, value, () => `${volumesText([value])}${singleCopyText(value)}${next}`);
}

/** What to know of a volume with one copy; "": it has more. */
export function singleCopyText({ name, copies }: VolumeSummary): string {
  if (copies > 1) return "";
  return `\n\nvolume ${name} has one copy of its data: the loss of one disk loses data for good`;
}

/** `kept`: null if the volume cannot be restored. `now`: whether the operator asked for that. */
export function deletionText(name: string, kept: { untilMs: number } | null, now: boolean): string {
  if (kept !== null) {
    return `volume ${name} is deleted; until ${timeText(kept.untilMs)} \`endisk volume undelete ${name}\` brings it back`;
  }
  const why = now ? "" : " at once, because the bricks are nearly full; it cannot be restored";
  return `volume ${name} is destroyed${why}`;
}

type DeleteOptions = AdminOptions & { force?: boolean; now?: boolean };

function addDeletion(volume: Command): void {
  withClusterOptions(
    volume
      .command("delete <NAME>")
      .description(
        "Delete a volume that is not in use; it can be restored for a day, space permitting",
      ),
  )
    .option("--force", "delete it even while initiators use it")
    .option("--now", "destroy the data at once, also of a volume that is already deleted")
    .action(async (given: string, options: DeleteOptions) => {
      const name = parseOption("NAME", given, volumeName);
      const { force = false, now = false } = options;
      const value = await ask(options, (client) => client.volumeDelete(name, force, now));
      print(options, value, () => deletionText(name, value.deleted, now));
    });

  withClusterOptions(
    volume.command("undelete <NAME>").description("Restore a deleted volume by its name or UUID"),
  )
    .option("--as <NAME>", "new name, if another volume now has the old one")
    .action(async (given: string, options: AdminOptions & { as?: string }) => {
      const name = parseOption("NAME", given, volumeName);
      const as = parseOptional("--as", options.as, volumeName) ?? "";
      const value = await ask(options, (client) => client.volumeUndelete(name, as));
      print(options, value, () => volumesText([value]));
    });
}

function deletedText(volumes: readonly DeletedVolumeSummary[]): string {
  if (volumes.length === 0) return "no deleted volumes";
  const rows = volumes.map((one) => [
    one.name,
    exactSizeText(one.sizeBytes),
    sizeText(one.usedBytes),
    timeText(one.deletedMs),
    timeText(one.untilMs),
    one.uuid,
  ]);
  return table(["volume", "size", "used", "deleted", "can be restored until", "uuid"], rows);
}

type AccessOptions = AdminOptions & { lun?: string; auth: boolean; loopback?: boolean };

const allowHelp = `
On a network, the initiator must first be known, with a secret:
  endisk host add iqn.1993-08.org.debian:01:4f2a --generate
  endisk volume allow disk0 iqn.1993-08.org.debian:01:4f2a`;

function addAccess(volume: Command): void {
  const everyone = "everyone at every portal, without authentication";
  withClusterOptions(
    volume
      .command("allow <NAME> [INITIATOR]")
      .description("Let an initiator use a volume; from then on, only those that are allowed can"),
  )
    .option("--lun <N>", "also offer the volume as this LUN of the common target")
    .option("--no-auth", `allow ${everyone}`)
    .option("--loopback", "allow everyone at loopback portals, as for a new volume")
    .addHelpText("after", allowHelp)
    .action(async (name: string, initiator: string | undefined, options: AccessOptions) => {
      const lun = parseOptional("--lun", options.lun, lunSchema) ?? -1;
      if (options.lun !== undefined && initiator === undefined) {
        throw new UsageError("--lun needs an INITIATOR, which sees the volume as that LUN");
      }
      await changeAccess(name, initiator, options, {
        open: (client, one) =>
          options.loopback === true ? client.volumeLoopback(one) : client.volumeOpen(one, true),
        named: (client, one, who) => client.volumeAllow(one, who, lun),
      });
    });

  withClusterOptions(
    volume
      .command("deny <NAME> [INITIATOR]")
      .description("Take away an initiator's access to a volume"),
  )
    .option("--no-auth", `end the access of ${everyone}`)
    .action(async (name: string, initiator: string | undefined, options: AccessOptions) => {
      await changeAccess(name, initiator, options, {
        open: (client, one) => client.volumeOpen(one, false),
        named: (client, one, who) => client.volumeDeny(one, who),
      });
    });
}

interface AccessChange {
  open(client: ApiClient, name: string): ReturnType<ApiClient["volumeOpen"]>;
  named(client: ApiClient, name: string, initiator: string): ReturnType<ApiClient["volumeDeny"]>;
}

async function changeAccess(
  given: string,
  initiator: string | undefined,
  options: AccessOptions,
  change: AccessChange,
): Promise<void> {
  const name = parseOption("NAME", given, volumeName);
  const kinds = [initiator !== undefined, !options.auth, options.loopback === true];
  if (kinds.filter((isGiven) => isGiven).length !== 1) {
    throw new UsageError(
      "give one of these: the iSCSI name of an INITIATOR, --no-auth or, to allow, --loopback",
    );
  }
  const value = await ask(options, (client) => {
    if (initiator === undefined) return change.open(client, name);
    return change.named(client, name, parseOption("INITIATOR", initiator, initiatorNameSchema));
  });
  print(options, value, () => accessText(value));
}

function accessText({ name, open, access, loopback }: VolumeSummary): string {
  const lines: string[] = [];
  if (open)
    lines.push(`volume ${name} is open to everyone at every portal, without authentication`);
  if (access.length > 0) {
    const rows = access.map((one) => [one.initiator, one.lun < 0 ? "-" : String(one.lun)]);
    lines.push(table(["allowed initiator", "LUN of the common target"], rows));
  } else if (!open) {
    const everyone = `volume ${name} is open to everyone at loopback portals, and to nobody at others`;
    lines.push(loopback ? everyone : `nobody may use volume ${name}`);
  }
  return lines.join("\n");
}
