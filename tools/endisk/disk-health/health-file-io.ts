import fs from "node:fs";
import { dirname } from "node:path";
import { z } from "zod";
import { parseVersioned, withVersion } from "../../../brick/format-versions.ts";
import { type DiskReport, diskReports } from "../../../control/node/disk-report.ts";
import { writeDurably } from "../../linux/durable-files-io.ts";

/**
 * Only root can ask a disk for its health, and a brick is not root. So a timer leaves the answers
 * in a file that bricks read. It lies outside their folders, where a brick could plant a link for
 * root to follow, and outlasts a reboot, so that a failing disk does not seem mended after one.
 */

const readEveryMs = 15_000;

const fileSchema = z.object({
  checkedMs: z.number(),
  /** The disks of each brick, by the real path of its folder. */
  bricks: z.record(z.string(), diskReports),
});
export type HealthFile = z.infer<typeof fileSchema>;

export interface DiskHealth {
  /** When the disks were checked, in ms since 1970. */
  readonly checkedMs: number;
  readonly disks: DiskReport[];
}

function healthFilePath(): string {
  return process.env.ENDISK_DISK_HEALTH_FILE ?? "/var/lib/endisk-disk-health/disks.json";
}

/** Throws if the text is damaged, or of another version. */
export function parseHealthFile(text: string): HealthFile {
  return fileSchema.parse(parseVersioned("disks.json", text));
}

export function writeHealthFile(content: HealthFile): void {
  const path = healthFilePath();
  fs.mkdirSync(dirname(path), { recursive: true });
  writeDurably(path, `${JSON.stringify(withVersion("disks.json", content), null, 2)}\n`, {
    mode: 0o644,
  });
}

/**
 * Returns a function that gives the last check of a brick's disks, or null if there is none. It
 * reads the file in the background, so a hanging system disk holds up no caller.
 */
export function diskHealthReader(dataFolder: string): () => DiskHealth | null {
  const folder = fs.realpathSync(dataFolder);
  let health: DiskHealth | null = null;
  const read = async () => {
    try {
      const text = await fs.promises.readFile(healthFilePath(), "utf8");
      const { checkedMs, bricks } = parseHealthFile(text);
      const disks = bricks[folder];
      health = disks === undefined ? null : { checkedMs, disks };
    } catch {
      // Without a timer there is no file. The metrics show when the last check was.
      health = null;
    }
    setTimeout(() => void read(), readEveryMs).unref();
  };
  void read();
  return () => health;
}
