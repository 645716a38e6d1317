import { z } from "zod";

export const disksPerBrickMax = 64;
export const diskTextMax = 120;
const text = z.string().max(diskTextMax);

/** What `smartctl` says about a disk that holds a brick. */
const diskReport = z.object({
  /** Such as "/dev/sda". */
  device: text,
  /** The model and the serial number, by which a person finds the disk. Empty if unknown. */
  model: text,
  /** "unknown": the disk has no SMART data, as most virtual disks, or it cannot be asked. */
  health: z.enum(["ok", "failing", "unknown"]),
  /** Why the health is not "ok". */
  why: text,
  /** How much of its rated endurance an SSD has used. It can exceed 100. */
  wearPercent: z.number().min(0).optional(),
});
export type DiskReport = z.infer<typeof diskReport>;

export const diskReports = z.array(diskReport).max(disksPerBrickMax);
