import type { Session } from "../../../api/resources/cluster-resources.ts";
import type { IconName } from "../parts/icon.ts";

/** The pages of the dashboard and their URL paths. */

export type Place =
  | {
      readonly at:
        | "overview"
        | "volumes"
        | "space"
        | "create-volume"
        | "traffic"
        | "bricks"
        | "hosts"
        | "backups"
        | "mirrors"
        | "events"
        | "projects"
        | "access"
        | "notifications"
        | "audit";
    }
  | { readonly at: "volume" | "attach"; readonly volume: string }
  | { readonly at: "unknown" };

export function placeOf(path: string): Place {
  const [first = "", second, third, ...rest] = path.split("/").filter((part) => part !== "");
  if (rest.length > 0) return { at: "unknown" };
  if (first === "volumes" && second !== undefined) {
    const volume = decoded(second);
    if (third === undefined) return { at: "volume", volume };
    return third === "attach" ? { at: "attach", volume } : { at: "unknown" };
  }
  if (second !== undefined) return { at: "unknown" };
  if (first === "") return { at: "overview" };
  const known = [
    "volumes",
    "space",
    "create-volume",
    "traffic",
    "bricks",
    "hosts",
    "backups",
    "mirrors",
    "events",
    "projects",
    "access",
    "notifications",
    "audit",
  ] as const;
  const found = known.find((name) => name === first);
  return found === undefined ? { at: "unknown" } : { at: found };
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    // A typed address may have a "%" that encodes nothing.
    return part;
  }
}

/** Whether the user has the page. Those of the whole cluster are closed to a project's users. */
export function isOpenTo({ project }: Pick<Session, "project">, at: Place["at"]): boolean {
  return (
    project === undefined ||
    !["bricks", "backups", "mirrors", "access", "audit", "notifications"].includes(at)
  );
}

export const volumePath = (name: string) => `/volumes/${encodeURIComponent(name)}`;

export interface PageLink {
  readonly path: string;
  readonly text: string;
}

/** The user's pages that are not in the main navigation. */
export function settingsPages({ role, project }: Session): PageLink[] {
  return [
    project === undefined && { path: "/projects", text: "Projects" },
    project === undefined && { path: "/access", text: "Users and tokens" },
    role === "admin" && { path: "/notifications", text: "Notifications" },
    role === "admin" && { path: "/audit", text: "Audit log" },
  ].filter((page) => page !== false);
}

export interface NavigationItem extends PageLink {
  readonly picture: IconName;
  /** The keyboard shortcut is "g" followed by this key. */
  readonly key: string;
  readonly places: readonly Place["at"][];
}

export const navigation: readonly NavigationItem[] = [
  { path: "/", text: "Overview", picture: "overview", key: "o", places: ["overview", "traffic"] },
  {
    path: "/volumes",
    text: "Volumes",
    picture: "volume",
    key: "v",
    places: ["volumes", "volume", "attach", "create-volume", "space"],
  },
  { path: "/bricks", text: "Bricks", picture: "brick", key: "b", places: ["bricks"] },
  { path: "/hosts", text: "Hosts", picture: "host", key: "h", places: ["hosts"] },
  { path: "/backups", text: "Backups", picture: "backup", key: "k", places: ["backups"] },
  { path: "/mirrors", text: "Mirrors", picture: "copy", key: "m", places: ["mirrors"] },
  { path: "/events", text: "Events", picture: "event", key: "e", places: ["events"] },
];

/** The URL path of the page for a problem's subject, such as "volume disk0"; null if none. */
export function subjectPath(subject: string): string | null {
  const [kind, name] = subject.split(" ");
  if (kind === "volume" && name !== undefined) return volumePath(name);
  if (kind === "brick") return "/bricks";
  if (kind === "repository") return "/backups";
  if (kind === "receiver") return "/notifications";
  if (kind === "mirror") return "/mirrors";
  return kind === "initiator" || kind === "host" ? "/hosts" : null;
}
