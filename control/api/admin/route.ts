import type { z } from "zod";
import type { Role } from "../../../brick/cluster/records/accounts.ts";
import type { Admin } from "./admin.ts";

/**
 * One row of the table of routes. Its key is a method and a path, as "POST /v1/volumes/{name}/pin".
 * GET reads and POST changes. The parts in braces are fields of `input`; the other fields come in
 * the query of a GET, or in the JSON body of a POST.
 */
export interface Route<
  Input extends z.ZodObject = z.ZodObject,
  Reply extends z.ZodType = z.ZodType,
> {
  readonly summary: string;
  /** The role that a caller needs, or null if anonymous callers are allowed. */
  readonly role: Role | null;
  /** Set if accounts of a project may call it. Its `act` must then read only what `Admin` shows. */
  readonly forProjects?: true;
  /** The `endisk` commands that call it. */
  readonly commands?: readonly string[];
  readonly input: Input;
  /** Fields that mean nothing without another one, and are refused then. */
  readonly needs?: Readonly<Record<string, string>>;
  /** Fields that mean nothing beside another one, and are refused then. */
  readonly excludes?: Readonly<Record<string, string>>;
  readonly reply: Reply;
  /** Set if the route streams events: first the full reply, then patches to it (live-io.ts). */
  readonly isStream?: true;
  /** The reply is a Buffer instead of JSON. */
  readonly isBytes?: true;
  /** Throws a `Refusal` if the request cannot be carried out. */
  act(admin: Admin, input: z.output<Input>): Promise<z.output<Reply>>;
  /**
   * Returns what `act` would delete or replace, and changes nothing. A dry run needs it only if the
   * route works without a quorum. Otherwise it runs `act` on a copy of the state (dry-run/).
   */
  foresee?(admin: Admin, input: z.output<Input>): Promise<string[]>;
}

/** Defines a route. It type-checks `act` against the schemas, and keeps their types for clients. */
export function route<Input extends z.ZodObject, Reply extends z.ZodType>(
  row: Route<Input, Reply>,
): Route<Input, Reply> {
  return row;
}
