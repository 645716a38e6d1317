import type { Host } from "../../../api/resources/cluster-resources.ts";

const byTitle = new Intl.Collator("en", { numeric: true });

/** Hosts from A to Z, as people read them. */
export function sortedHosts(hosts: readonly Host[]): Host[] {
  return hosts.toSorted((one, other) => byTitle.compare(hostTitle(one), hostTitle(other)));
}

/** What people call a host: by its CHAP user, or as it calls itself, or by its iSCSI name. */
export function hostTitle({ name, chapUser, alias }: Pick<Host, "name" | "chapUser" | "alias">) {
  return chapUser !== undefined && chapUser !== name ? chapUser : (alias ?? name);
}
