import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { z } from "zod";
import { type Mirror, mirrorOptions } from "../../../../control/api/resources/mirror-resources.ts";
import { pendingAdvice } from "../../../../control/health/mirrors/mirror-problems.ts";
import { mirrorName } from "../../../../control/state/mirrors/mirror-schema.ts";
import { demotionPrefix, siteName, volumeName } from "../../../../control/state/values.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import {
  isWord,
  parseOption,
  parseOptional,
  rateSchema,
  UsageError,
} from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import { showProgress } from "../../command-line/screen-io.ts";
import { durationSchema } from "../../command-line/time-options.ts";
import {
  type AdminOptions,
  ask,
  askAndPrint,
  askPatiently,
  print,
  withClusterOptions,
} from "../admin.ts";
import { noteOnInterrupt, pollEveryMs, showJob } from "../wait-for-job.ts";
import { forcedFailoverText, mirrorsText, mirrorText, volumeWarnings } from "./mirror-text.ts";

type Options = AdminOptions &
  Partial<Record<"to" | "mode" | "rate" | "every" | "timeout" | "rpo" | "fec", string>> &
  Partial<Record<"volume" | "add" | "remove", string[]>> &
  Partial<Record<"strict" | "compareAll" | "wait" | "force" | "disconnect", boolean>> & {
    remoteSync?: string[] | false;
  };

type Check = (mirror: Mirror) => boolean;

/** A failover, demotion or deletion that takes longer than this gets advice. */
const patienceMs = 10_000;

const modesHelp = `
A write is answered once it is durable at the primary, and:
  async                         nothing else; a resync sends the changes at each interval
  local-sync, local-sync+fec    queued for the other site
  network-sync                  sent, with all its repair packets
  remote-sync, remote-sync+fec  durable at the other site
network-sync and the modes with +fec use UDP with forward error correction, and need --rate.

Example:
  endisk mirror create db --volume data --volume log --to oslo --mode network-sync --rate 20MiB`;

export function addMirror(endisk: Command): void {
  const mirror = endisk.command("mirror");
  addSettings(mirror);

  withClusterOptions(
    mirror.command("status [NAME]").description("Show the mirrors' roles, lag and protection"),
  ).action((given: string | undefined, options: AdminOptions) =>
    given === undefined
      ? askAndPrint(options, "GET /v1/mirrors", {}, ({ items }) => mirrorsText(items))
      : askAndPrint(options, "GET /v1/mirrors/{name}", { name: nameOf(given) }, mirrorText),
  );

  withClusterOptions(
    mirror
      .command("failover <NAME>")
      .description("Make this site the primary; the other one stops serving hosts first"),
  )
    .option("--force", "without the other site; writes that have not arrived here are lost")
    .option("--disconnect", "even if hosts use the volumes at the other site; they get errors")
    .action(failOver);

  withClusterOptions(
    mirror
      .command("demote <NAME>")
      .description("Stop serving hosts, and make this site a secondary; a snapshot keeps its data"),
  )
    .option("--disconnect", "even if hosts use the volumes; they get errors")
    .action(demote);

  withClusterOptions(
    mirror.command("delete <NAME>").description("End a mirror; both sites keep its volumes"),
  )
    .option("--force", "at this site alone, if the other one cannot be reached")
    .action(async (given: string, options: Options) => {
      const [name, force] = [nameOf(given), options.force === true];
      const { mirror, uncopied } = await ask(options, "POST /v1/mirrors/{name}/delete", {
        name,
        force,
      });
      if (mirror !== undefined) await follow(options, mirror);
      const other = force ? ` and serve hosts here; run the same command at the other site` : "";
      const text = [`mirror ${name} is deleted, and its volumes stay${other}`];
      if (uncopied.length > 0)
        text.push(`NEVER COPIED in full, so the secondary keeps no copy: ${uncopied.join(", ")}`);
      print(options, { uncopied }, () => text.join("\n"));
    });
}

function addSettings(mirror: Command): void {
  const create = mirror
    .command("create <NAME>")
    .description("Mirror volumes to a paired site, as one consistency group")
    .option("--volume <VOLUMES...>", "the volumes to mirror (required)")
    .option("--to <SITE>", "the other site (required)");
  withSettings(create).action(async (given: string, options: Options) => {
    const volumes = volumesOf("--volume", options.volume);
    if (volumes === undefined) throw new UsageError("--volume is missing");
    const to = parseOption("--to", options.to, siteName);
    const fields = { name: nameOf(given), volumes, to, ...settingsOf(options) };
    await showChanged(options, await ask(options, "POST /v1/mirrors", fields));
  });

  const set = mirror
    .command("set <NAME>")
    .description("Change a mirror's settings or volumes, at its primary")
    .option("--add <VOLUMES...>", "volumes that join")
    .option("--remove <VOLUMES...>", "volumes that leave; both sites keep them")
    .option("--compare-all", "compare all data of both sites once, and send what differs");
  withSettings(set)
    .option("--no-strict", "let the timeout apply again")
    .option("--no-remote-sync", "no volume waits as in remote-sync any more")
    .action(async (given: string, options: Options) => {
      const fields = {
        ...{ name: nameOf(given), compareAll: options.compareAll, ...settingsOf(options) },
        add: volumesOf("--add", options.add),
        remove: volumesOf("--remove", options.remove),
      };
      await showChanged(options, await ask(options, "POST /v1/mirrors/{name}/set", fields));
    });
}

function withSettings(command: Command): Command {
  return withClusterOptions(command)
    .option("--mode <MODE>", "what a write waits for, see below (at first: async)")
    .option("--rate <SIZE>", "bytes a second on the line, never above what it carries; or off")
    .option("--every <DURATION>", "async: time between two resyncs (at first: 5m)")
    .option("--timeout <DURATION>", "synchronous modes: then go on unprotected (at first: 10s)")
    .option("--strict", "synchronous modes: no timeout; hosts get BUSY instead")
    .option("--rpo <DURATION>", "a longer lag is a problem (at first: auto, chosen by the mode)")
    .option("--fec <R,C>", "C repair packets for every R data packets (at first: 8,3)")
    .option("--remote-sync <VOLUMES...>", "network-sync: the volumes that wait as in remote-sync")
    .option("--wait", "wait until it is ok: all volumes are copied, and protected if synchronous")
    .addHelpText("after", modesHelp);
}

const fecSchema = z
  .string()
  .regex(/^\d{1,3},\d{1,3}$/, "is not R,C: write data packets and repair packets, as in 8,3")
  .transform((text) => text.split(",").map(Number))
  .transform(([data, repair]) => ({ dataPackets: data!, repairPackets: repair! }));

function settingsOf(options: Options) {
  const { mode, rate, every, timeout, strict, rpo, fec, remoteSync } = options;
  const seconds = durationSchema.transform((ms) => ms / 1000);
  const parse = <T>(...given: Parameters<typeof parseOptional<T>>) =>
    parseOptional(...given) ?? undefined;
  return {
    mode: parse("--mode", mode, mirrorOptions.shape.mode),
    bytesPerSecondMax: isWord(rate, "off") ? 0 : parse("--rate", rate, rateSchema),
    everySeconds: parse("--every", every, seconds),
    timeoutSeconds: parse("--timeout", timeout, seconds),
    strict,
    rpoSeconds: isWord(rpo, "auto") ? 0 : parse("--rpo", rpo, seconds),
    fec: parse("--fec", fec, fecSchema),
    remoteSync: remoteSync === false ? [] : volumesOf("--remote-sync", remoteSync),
  };
}

function nameOf(given: string): string {
  return parseOption("NAME", given, mirrorName);
}

function volumesOf(option: string, given: readonly string[] | undefined): string[] | undefined {
  return given?.map((name) => parseOption(option, name, volumeName));
}

async function showChanged(options: Options, changed: Mirror): Promise<void> {
  const isOver: Check = ({ state, role }) =>
    state === "ok" || state === "damaged" || role !== "primary";
  const mirror = options.wait ? await reach(options, changed, "primary", isOver) : changed;
  print(options, mirror, () => mirrorText(mirror));
}

async function failOver(given: string, options: Options): Promise<void> {
  const [name, force] = [nameOf(given), options.force === true];
  const { disconnect } = options;
  const before = await ask(options, "GET /v1/mirrors/{name}", { name });
  const begun = await ask(options, "POST /v1/mirrors/{name}/failover", { name, force, disconnect });
  const mirror = await reach(options, begun, "primary");
  const text = [`This site is the primary of mirror ${name}, and serves its hosts.`];
  if (before.role === "primary")
    text.push(`Nothing has changed. To move it, run this at ${before.site}.`);
  else if (force) text.push(forcedFailoverText(before));
  text.push(...volumeWarnings(mirror));
  print(options, { ...mirror, before }, () => text.join("\n"));
}

async function demote(given: string, options: Options): Promise<void> {
  const name = nameOf(given);
  const { disconnect } = options;
  const begun = await ask(options, "POST /v1/mirrors/{name}/demote", { name, disconnect });
  const { cancellation } = begun;
  if (cancellation !== undefined) return print(options, begun, () => cancellation);
  const mirror = await reach(options, begun, "secondary");
  const { items } = await ask(options, "GET /v1/snapshots", { volume: mirror.volumes[0]?.name });
  const snapshot = items.find(({ name }) => name.startsWith(demotionPrefix))?.name;
  const kept = snapshot ? `\nSnapshot ${snapshot} keeps what it last had as the primary.` : "";
  const text = `This site is the secondary of mirror ${name}.${kept}`;
  print(options, { ...mirror, snapshot }, () => text);
}

/** Waits until `isOver`, by default until nothing is pending. Fails if the role is another then. */
async function reach(options: Options, begun: Mirror, role: Mirror["role"], isOver?: Check) {
  const mirror = await follow(options, begun, isOver);
  if (mirror?.role === role) return mirror;
  const outcome = mirror === null ? "was deleted" : `is ${mirror.role} here, not ${role}`;
  const why = mirror?.fault ?? "`endisk events` says why";
  throw new CommandError(exitCode.failed, `mirror ${begun.name} ${outcome}: ${why}`);
}

/** Shows a mirror's progress and fault until `isOver`. Returns null if it is deleted first. */
async function follow(options: AdminOptions, begun: Mirror, isOver: Check = (now) => !now.pending) {
  const { id, name } = begun;
  const stopNoting = noteOnInterrupt(`\`endisk mirror status ${name}\` shows how far it is`);
  let adviceAtMs = Date.now() + patienceMs;
  let mirror: Mirror | null = begun;
  while (mirror !== null && !isOver(mirror)) {
    const { state, resync, fault } = mirror;
    const what = `mirror ${name}: ${state}`;
    const text = fault === undefined ? what : `${what}; it waits: ${fault}`;
    if (resync === undefined) showProgress({ text, step: text });
    else showJob({ what, ...resync });
    if (mirror.pending && resync === undefined && Date.now() >= adviceAtMs) {
      showProgress(null);
      sayNote(`if this does not end, ${pendingAdvice(mirror)}`);
      adviceAtMs = Number.POSITIVE_INFINITY;
    }
    await sleep(pollEveryMs);
    const listed = await askPatiently(options, "GET /v1/mirrors");
    if (listed !== null) mirror = listed.items.find((found) => found.id === id) ?? null;
  }
  showProgress(null);
  stopNoting();
  return mirror;
}
