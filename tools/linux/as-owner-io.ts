import { statSync } from "node:fs";

/** Root has only the rights of the folder's owner during `action`. Nothing else may run then. */
export async function asOwnerOf(folder: string, action: () => Promise<void>): Promise<void> {
  const restore = becomeOwnerOf(folder);
  try {
    await action();
  } finally {
    restore();
  }
}

/** Like `asOwnerOf`, for an action that does not wait. */
export function asOwnerNow(folder: string, action: () => void): void {
  const restore = becomeOwnerOf(folder);
  try {
    action();
  } finally {
    restore();
  }
}

function becomeOwnerOf(folder: string): () => void {
  const { uid, gid } = statSync(folder);
  if (process.geteuid?.() !== 0 || uid === 0) return () => {};
  const ownGid = process.getegid!();
  process.setegid!(gid);
  process.seteuid!(uid);
  return () => {
    process.seteuid!(0);
    process.setegid!(ownGid);
  };
}
