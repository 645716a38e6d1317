import type { Host } from "../../../api/resources/cluster-resources.ts";

const byTitle = new Intl.Collator("en", { numeric: true });

/** Sorts hosts by their display names, with numbers in numeric order. */
export function sortedHosts(hosts: readonly Host[]): Host[] {
  return hosts.toSorted((a, b) => byTitle.compare(hostTitle(a), hostTitle(b)));
}

/** Whether the host has no record, but only grants with secrets of their own. */
export function hasOnlyGrants({ chapUser, volumes }: Host): boolean {
  return chapUser === undefined && volumes.length > 0 && volumes.every((grant) => grant.ownSecret);
}

/** A host's display name: its CHAP user, else its alias, else its iSCSI name. */
export function hostTitle({ name, chapUser, alias }: Pick<Host, "name" | "chapUser" | "alias">) {
  return chapUser !== undefined && chapUser !== name ? chapUser : (alias ?? name);
}

/** The name in a list to choose from. Hosts of different projects may have the same title. */
export function choiceTitle(host: Host, all: readonly Host[]): string {
  const title = hostTitle(host);
  const isShared = all.some((other) => other !== host && hostTitle(other) === title);
  return isShared ? `${title} (${host.name})` : title;
}
