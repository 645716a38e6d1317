import { type Disk, isNoSpace } from "./platform.ts";

export const draftSuffix = ".new";

/**
 * Creates or replaces a file so that a power cut leaves the old content or the new one. The new one
 * is durable on return. `draftPath` must be in the same folder, and no other call may be using it.
 * Rejects with a DiskError. A retry is safe even after a failed flush, because it writes anew.
 */
export async function replaceFile(
  disk: Disk,
  path: string,
  content: readonly Buffer[],
  draftPath = `${path}${draftSuffix}`,
): Promise<void> {
  const draft = await disk.open(draftPath, { create: true });
  try {
    await draft.truncate(0);
    await draft.write(0, content);
    await draft.sync(); // 1. The content is durable.
  } catch (error) {
    if (isNoSpace(error)) await draft.truncate(0);
    throw error;
  } finally {
    await draft.close();
  }
  await disk.rename(draftPath, path); // 2. Readers find it.
  await disk.syncFolder(path.split("/").slice(0, -1).join("/")); // 3. Its name is durable.
}
