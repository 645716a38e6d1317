import { parseXml, XmlElement } from "@rgrove/parse-xml";

/** The descriptor and the manifest of an OVA, by DMTF's DSP0243, "Open Virtualization Format". */

export interface OvfDisk {
  readonly id: string;
  /** The name of its file in the archive. Undefined if the disk begins empty. */
  readonly href: string | undefined;
  readonly isGzipped: boolean;
}

/** The disks in the descriptor's order. Throws an Error that says what END cannot read. */
export function disksIn(descriptor: string): OvfDisk[] {
  const { root } = parseXml(descriptor);
  const files = elementsIn(root, "References", "File");
  return elementsIn(root, "DiskSection", "Disk").map(({ diskId: id = "", fileRef, parentRef }) => {
    if (parentRef) throw new Error(`disk ${id} has only the differences from a parent`);
    const file = files.find((named) => named.id === fileRef);
    if (!fileRef) return { id, href: undefined, isGzipped: false };
    if (file?.href === undefined) throw new Error(`it names no file for disk ${id}`);
    if (file.chunkSize)
      throw new Error(`disk ${id} is split; join its parts, and import that file`);
    return { id, href: file.href, isGzipped: file.compression === "gzip" };
  });
}

/** The attributes of the elements in a section. Programs differ in their prefixes, so those go. */
function elementsIn(root: XmlElement | null, section: string, name: string) {
  const local = (qualified: string) => qualified.slice(qualified.indexOf(":") + 1);
  const childrenOf = (parent: XmlElement | null, wanted: string) =>
    (parent?.children ?? [])
      .filter((child) => child instanceof XmlElement)
      .filter((child) => local(child.name) === wanted);
  return childrenOf(root, section)
    .flatMap((found) => childrenOf(found, name))
    .map(({ attributes }): Partial<Record<string, string>> => {
      return Object.fromEntries(
        Object.entries(attributes).map(([key, text]) => [local(key), text]),
      );
    });
}

export const manifestHashes = ["sha1", "sha256", "sha512"];

/** The lines "SHA256(name)= digest" of a manifest. */
export function sumsIn(manifest: string): { hash: string; name: string; digest: string }[] {
  return Array.from(manifest.matchAll(/^(SHA\d{1,3}) ?\((.{1,255})\) ?= ?(\w+)/gim), (found) => {
    return { hash: found[1]!.toLowerCase(), name: found[2]!, digest: found[3]!.toLowerCase() };
  });
}
