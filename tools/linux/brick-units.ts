/**
 * systemd runs each installed brick as an instance of one unit. The instance's name is the brick's
 * folder, escaped as systemd.unit(5) says under "String Escaping for Inclusion in Unit Names".
 */

/** The unit of the brick in `folder`, an absolute path without `.`, `..` or a final slash. */
export function unitOf(folder: string): string {
  const instance = Buffer.from(folder.slice(1))
    .toString("latin1")
    .replace(/^\.|[^A-Za-z0-9:_./]/g, (byte) => `\\x${Buffer.from(byte, "latin1").toString("hex")}`)
    .replaceAll("/", "-");
  return `endisk-brick@${instance}.service`;
}

/** The unit's name as a word of a command for people to type. */
export function shellUnit(folder: string): string {
  const unit = unitOf(folder);
  return unit.includes("\\") ? `'${unit}'` : unit;
}

/** The folder of a brick's unit, or null for any other unit. */
export function folderOfUnit(unit: string): string | null {
  const instance = /^endisk-brick@(.+)\.service$/.exec(unit)?.[1];
  if (instance === undefined) return null;
  const bytes = instance
    .replaceAll("-", "/")
    .replace(/\\x([0-9a-f]{2})/g, (_, hex: string) => Buffer.from(hex, "hex").toString("latin1"));
  return `/${Buffer.from(bytes, "latin1").toString()}`;
}
