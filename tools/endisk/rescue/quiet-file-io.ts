import { closeSync } from "node:fs";
import fs from "node:fs/promises";
import { openPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";

/** Opens a regular file for reading, if possible without updating its access time. */
export async function openQuietly(path: string): Promise<fs.FileHandle> {
  const { O_RDONLY, O_NOATIME } = fs.constants;
  const checked = openPlainFile(path);
  const file = `/proc/self/fd/${checked}`;
  try {
    return await fs.open(file, O_RDONLY | O_NOATIME);
  } catch (error) {
    // Only the file's owner may use O_NOATIME.
    if ((error as NodeJS.ErrnoException).code !== "EPERM") throw error;
    return await fs.open(file, O_RDONLY);
  } finally {
    closeSync(checked);
  }
}

/** Copies the file up to the first I/O error. */
export async function copyQuietly(from: string, to: string): Promise<void> {
  const file = await openQuietly(from);
  try {
    await fs.writeFile(to, file.createReadStream({ autoClose: false }));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EIO") throw error;
  } finally {
    await file.close();
  }
}
