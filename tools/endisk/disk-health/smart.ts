import { z } from "zod";
import { printable } from "../../../brick/printable.ts";
import { type DiskReport, diskTextMax } from "../../../control/node/disk-report.ts";
import { exitNotInstalled, type ProgramResult } from "../../linux/run-program-io.ts";

/**
 * Reads the JSON of smartctl 7. Its exit code is no verdict: it is also set for old log entries,
 * and for disks without SMART. A disk is failing only if its own data say so.
 */

export const smartctlArgs = ["--json", "--info", "--health", "--attributes"];

const optionalNumber = z.number().optional();
const smartSchema = z
  .object({
    smartctl: z.object({ messages: z.array(z.object({ string: z.string() })).optional() }),
    model_name: z.string(),
    scsi_model_name: z.string(),
    serial_number: z.string(),
    in_smartctl_database: z.boolean(),
    smart_status: z.object({ passed: z.boolean().optional() }),
    nvme_smart_health_information_log: z.object({
      critical_warning: optionalNumber,
      percentage_used: optionalNumber,
    }),
    scsi_percentage_used_endurance_indicator: z.number(),
    ata_smart_attributes: z.object({
      table: z.array(
        z.object({ name: z.string(), value: optionalNumber, raw: z.object({ value: z.number() }) }),
      ),
    }),
  })
  .partial();
type Smart = z.infer<typeof smartSchema>;

/** NVMe Base Specification, "SMART / Health Information": the bits of Critical Warning. */
const nvmeWarnings = [
  "its spare blocks run out",
  "it is too hot or too cold",
  "its reliability is degraded",
  "it has become read-only",
  "its power-loss protection has failed",
];

/** ATA attributes whose normalised value counts an SSD's life down from 100. */
const lifeLeftNames =
  /^(?:Wear_Leveling_Count|Media_Wearout_Indicator|SSD_Life_Left|Percent_Lifetime_Remain)$/;

/** Judges the result of `smartctl` with `smartctlArgs`, whatever it printed. */
export function diskReportOf(device: string, { exit, stdout }: ProgramResult): DiskReport {
  const smart = parsed(stdout);
  const { model_name, scsi_model_name, serial_number, smart_status } = smart;
  const model = shown([model_name ?? scsi_model_name, serial_number].filter(Boolean).join(", "));
  const failure = exit === null ? "it does not answer smartctl" : failureOf(smart);
  const wearPercent = wearOf(smart);
  const disk = { device, model, ...(wearPercent !== undefined && { wearPercent }) };
  if (failure !== null) return { ...disk, health: "failing", why: shown(failure) };
  if (smart_status?.passed) return { ...disk, health: "ok", why: "" };
  const said = smart.smartctl?.messages?.[0]?.string ?? "it has no SMART data";
  const why = exit === exitNotInstalled ? "smartmontools is not installed" : shown(said);
  return { ...disk, health: "unknown", why };
}

function failureOf(smart: Smart): string | null {
  const bits = smart.nvme_smart_health_information_log?.critical_warning ?? 0;
  const warnings = nvmeWarnings.filter((_, bit) => bits & (1 << bit));
  if (warnings.length > 0) return warnings.join(", and ");
  if (smart.smart_status?.passed === false) return "its SMART self-assessment has failed";
  // ATA disks pass their self-assessment until thousands of sectors are bad.
  const pending = smart.ata_smart_attributes?.table.find(
    ({ name }) => name === "Current_Pending_Sector",
  )?.raw.value;
  return pending ? `it cannot read ${pending} of its sectors` : null;
}

function wearOf(smart: Smart): number | undefined {
  // smartctl only guesses the names of attributes for a model that it does not know.
  const attributes = smart.in_smartctl_database ? smart.ata_smart_attributes?.table : [];
  const left = attributes?.find(({ name }) => lifeLeftNames.test(name))?.value;
  return (
    smart.nvme_smart_health_information_log?.percentage_used ??
    smart.scsi_percentage_used_endurance_indicator ??
    (left === undefined || left > 100 ? undefined : 100 - left)
  );
}

function parsed(stdout: string): Smart {
  try {
    return smartSchema.parse(JSON.parse(stdout));
  } catch {
    return {};
  }
}

function shown(text: string): string {
  return printable(text).slice(0, diskTextMax);
}
