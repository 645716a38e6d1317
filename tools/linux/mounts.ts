/** Reads the kernel's table of mounts, and the administrator's. */

export interface Mount {
  readonly point: string;
  /** The file system's device number, as in "8:1". */
  readonly device: string;
  /** The folder of the file system that is mounted: "/", except for a bind mount or subvolume. */
  readonly root: string;
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}

/** Parses /proc/self/mountinfo, as proc_pid_mountinfo(5) describes it. */
export function mountsIn(mountinfo: string): Mount[] {
  return mountinfo.split("\n").flatMap((line) => {
    const [own, shared] = line.split(" - ").map((part) => part.split(" ").map(unescaped));
    if (own === undefined || shared === undefined) return [];
    const [, , device = "", root = "", point = "", mountOptions] = own;
    const [type = "", source = "", fileSystemOptions] = shared;
    const options = `${mountOptions},${fileSystemOptions}`.split(",");
    return [{ point, device, root, type, source, options }];
  });
}

/** The mount points that fstab(5) names. */
export function mountPointsIn(fstab: string): string[] {
  return [...fstab.matchAll(/^[ \t]*[^#\s]\S*[ \t]+(\/\S*)/gm)].map(([, point]) =>
    unescaped(point!),
  );
}

/** Both tables write a space as \040. */
function unescaped(field: string): string {
  return field.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(parseInt(octal, 8)));
}

/** Whether `path` is `folder` or lies in it. Both are absolute, without links or a final slash. */
export function liesIn(path: string, folder: string): boolean {
  return folder === "/" || path === folder || path.startsWith(`${folder}/`);
}

/** The mount that holds `path`: the deepest, and the last of those at one point. */
export function mountOf(path: string, mounts: readonly Mount[]): Mount | undefined {
  const above = mounts.filter(({ point }) => liesIn(path, point));
  return above.toSorted((a, b) => a.point.length - b.point.length).at(-1);
}

/** A disk, in the words of its files in /sys. */
export interface WholeDisk {
  readonly name: string;
  readonly vendor: string;
  readonly model?: string;
  readonly rotational?: string;
}
