import type { Command } from "commander";
import { z } from "zod";
import { exactSizeText } from "../../../../brick/metrics/size-text.ts";
import { volumeName } from "../../../../control/state/values.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { timeText } from "../../command-line/health-text.ts";
import { withExamples } from "../../command-line/help.ts";
import { parseOption, parseOptional, volumeSizeOption } from "../../command-line/options.ts";
import { ignoresHangup, sayNote } from "../../command-line/output-io.ts";
import { byteMeter, showProgress } from "../../command-line/screen-io.ts";
import {
  type DestinationOptions,
  destinationOf,
  withDestinationOptions,
} from "../../transfer/destination-options.ts";
import { imageFormats } from "../../transfer/image-checks.ts";
import type { TransferDeps } from "../../transfer/transfer-io.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "../admin.ts";
import { showLosses } from "../dry-run.ts";
import {
  agoByCluster,
  type PastOptions,
  pastIn,
  withPastOptions,
} from "../snapshots/point-in-time.ts";
import { volumesText } from "../status.ts";
import {
  type NewVolumeOptions,
  newVolumeFields,
  withNewVolumeOptions,
} from "./new-volume-options.ts";

/** Transfers need a native library that most commands do not use, so they are imported late. */

type ExportOptions = AdminOptions & DestinationOptions & PastOptions;

/** Long enough for a brick to restart, as in an upgrade. */
const brickDownMsMax = 120_000;
const formats = [...imageFormats, "ova"] as const;
const importFormat = z.enum(formats, { error: `must be ${formats.join(", ")}` });
const formatHelp = `${formats.join(", ")} (default: by the ending of FILE)`;

export function addVolumeTransfer(volume: Command): void {
  const importing = withClusterOptions(
    volume
      .command("import <NAME> <FILE>")
      .description("Create a volume from an image, an OVA, a block device or a URL"),
  )
    .option("--format <FORMAT>", formatHelp)
    .option("--accept-loss", "import what there is of an image that is cut short")
    .option("--force", "begin even if it seems too large; a full cluster stops all hosts")
    .option("--size <SIZE>", "size that hosts see (default: that of the image)");
  withExamples(
    withNewVolumeOptions(importing).action(importVolume),
    ["endisk volume import web debian.qcow2 --size 50GiB", "makes a larger disk of a cloud image"],
    ["endisk volume import web https://example.org/debian.qcow2", "downloads it first"],
    ["endisk volume import web web.ova", "makes web, or web-1, web-2 and so on of several disks"],
    ["xzcat web.raw.xz | endisk volume import web -", "reads standard input"],
  );

  const exporting = volume
    .command("export <NAME> <FILE>")
    .description("Copy a volume to an image, a block device or - (standard output), also in use");
  withClusterOptions(withPastOptions(withDestinationOptions(exporting))).action(exportVolume);

  withClusterOptions(
    volume.command("prune").description("Remove what killed imports and exports have left behind"),
  ).action(prune);
}

async function importVolume(
  name: string,
  file: string,
  options: NewVolumeOptions & { format?: string; acceptLoss?: true; force?: true },
): Promise<void> {
  const { size, acceptLoss, force } = options;
  const format = parseOptional("--format", options.format, importFormat);
  const request = {
    file,
    acceptLoss,
    force,
    volume: newVolumeFields(name, options),
    format: format === "ova" ? null : format,
    sizeBytes: size === undefined ? null : volumeSizeOption("--size", size, sayNote),
  };
  const { importImage, importOva } = await import("../../transfer/import-io.ts");
  if (format === "ova" || (format === null && /\.ova$/i.test(URL.parse(file)?.pathname ?? file))) {
    const items = await transfer(options, "import", (deps) => importOva(deps, request));
    return print(options, { items }, () => volumesText(items));
  }
  const made = await transfer(options, "import", (deps) => importImage(deps, request));
  print(options, made, () => volumesText([made]));
}

async function exportVolume(given: string, file: string, options: ExportOptions): Promise<void> {
  const name = parseOption("NAME", given, volumeName);
  const request = {
    name,
    ...pastIn(options),
    ...destinationOf(file, options),
    ...(await agoByCluster(options)),
  };
  const format = request.subformat ?? request.format;
  const { exportImage } = await import("../../transfer/export-io.ts");
  const made = await transfer(options, "export", (deps) => exportImage(deps, request));
  const what = `volume ${name} as it was at ${timeText(made.takenAt)}: a disk of ${exactSizeText(made.sizeBytes)}, as ${format}`;
  if (request.file === "-") sayNote(`the output is ${what}`);
  else print(options, { file, format, ...made }, () => `${file} holds ${what}`);
}

async function prune(options: AdminOptions): Promise<void> {
  const { findLeftovers, removeLeftovers } = await import("../../transfer/transfer-io.ts");
  const deps = { ask: askWith(options) };
  const found = await findLeftovers(deps);
  const losses = [
    ...found.volumes.map((name) => `volume ${name} is destroyed for good`),
    ...found.hosts.map((name) => `host ${name} is removed`),
  ];
  showLosses({ dryRun: true, losses, events: [] });
  await removeLeftovers(deps, found, { force: false });
  const lines = [
    ...found.volumes.map((name) => `removed volume ${name}`),
    ...found.hosts.map((name) => `removed host ${name}`),
  ];
  print(options, found, () => lines.join("\n") || "nothing is left behind");
}

function askWith(options: AdminOptions): TransferDeps["ask"] {
  return (route, ...fields) => ask(options, route, ...fields);
}

/** Runs a transfer with a line of progress. A signal ends it cleanly, and a second one at once. */
async function transfer<Result>(
  options: AdminOptions,
  kind: string,
  act: (deps: TransferDeps) => Promise<Result>,
): Promise<Result> {
  const stop = new AbortController();
  const interrupt = () => {
    if (stop.signal.aborted) process.exit(exitCode.failed);
    stop.abort(new CommandError(exitCode.failed, `the ${kind} was interrupted`));
  };
  // A closed terminal sends SIGHUP twice, once from the kernel and once from the shell.
  const hangUp = () => void (ignoresHangup() || stop.signal.aborted || interrupt());
  const handlers = Object.entries({ SIGINT: interrupt, SIGTERM: interrupt, SIGHUP: hangUp });
  for (const [signal, handler] of handlers) process.on(signal, handler);
  let meter = { isCheck: false, show: byteMeter(kind) };
  const progress: TransferDeps["progress"] = (doneBytes, totalBytes, isCheck = false) => {
    if (isCheck !== meter.isCheck) meter = { isCheck, show: byteMeter(isCheck ? "check" : kind) };
    meter.show(doneBytes, totalBytes);
  };
  try {
    const { signal } = stop;
    return await act({ ask: askWith(options), signal, progress, note: sayNote, brickDownMsMax });
  } catch (error) {
    // Ctrl-C also ends a check of the image, which then looks as if the image were damaged.
    stop.signal.throwIfAborted();
    throw error;
  } finally {
    showProgress(null);
    for (const [signal, handler] of handlers) process.off(signal, handler);
  }
}
