import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Live, Session } from "../../../api/resources/cluster-resources.ts";

/** State and actions that all components share. */
export interface PageContext {
  readonly live: Live;
  readonly session: Session;
  /** The current time by the cluster's clock, not the browser's. */
  readonly now: Date;
  /** False if the user has the read-only viewer role. */
  readonly mayChange: boolean;
  /** True for an admin, who alone manages bricks, repositories, users and tokens. */
  readonly isAdmin: boolean;
  /** Navigates to a path. `carried` hands new secrets to the next page, in memory only. */
  readonly go: (path: string, carried?: Carried) => void;
  /** Shows a short confirmation message. */
  readonly say: (text: string) => void;
}

export interface Carried {
  /** The host that was just added, with its CHAP secret. */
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
