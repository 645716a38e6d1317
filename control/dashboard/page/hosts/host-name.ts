import type { Host } from "../../../api/resources/cluster-resources.ts";

const byTitle = new Intl.Collator("en", { numeric: true });

/** Sorts hosts by their short names, with numbers in numeric order. */
export function sortedHosts(hosts: readonly Host[]): Host[] {
  return hosts.toSorted((a, b) => byTitle.compare(shortName(a), shortName(b)));
}

/** Whether the host has no record, but only grants with secrets of their own. */
export function hasOnlyGrants({ chapUser, volumes }: Host): boolean {
  return chapUser === undefined && volumes.length > 0 && volumes.every((grant) => grant.ownSecret);
}

/** A host's CHAP user, else its alias, else its iSCSI name. Show it only beside the iSCSI name. */
export function shortName({ name, chapUser, alias }: Pick<Host, "name" | "chapUser" | "alias">) {
  return chapUser !== undefined && chapUser !== name ? chapUser : (alias ?? name);
}

/** A name that none of `all` has, though several hosts may share a CHAP user or an alias. */
export function hostTitle(host: Host, all: readonly Host[]): string {
  const title = shortName(host);
  const isShared = all.some((other) => other.name !== host.name && shortName(other) === title);
  return isShared ? `${title} (${host.name})` : title;
}
