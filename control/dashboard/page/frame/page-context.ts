import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Live, Session } from "../../../api/resources/cluster-resources.ts";

/** What every part of the page may need. */
export interface PageContext {
  readonly live: Live;
  readonly session: Session;
  /** The cluster's clock. */
  readonly now: Date;
  /** False: the user may only look. */
  readonly mayChange: boolean;
  /** Goes to another place. `carried` is lost when the page is loaded again: for new secrets. */
  readonly go: (path: string, carried?: Carried) => void;
  /** Tells in a few words that something was done. */
  readonly say: (text: string) => void;
}

export interface Carried {
  /** The host that was just added, its secret and its system. */
  readonly newHost?: NewHost;
}

export interface NewHost {
  readonly name: string;
  readonly user: string;
  readonly secret: string;
  readonly system: HostSystem;
}

export const hostSystems = ["Linux", "Windows", "ESXi", "QEMU", "Other"] as const;
export type HostSystem = (typeof hostSystems)[number];

export const Page = createContext<PageContext | null>(null);

export function usePage(): PageContext {
  return useContext(Page)!;
}
