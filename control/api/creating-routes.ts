/** These routes create something with a name, and take `existOk` (http/existing.ts). */
export const creatingRoutes = [
  "POST /v1/volumes",
  "POST /v1/volumes/{name}/clone",
  "POST /v1/snapshots",
  "POST /v1/hosts",
  "POST /v1/projects",
  "POST /v1/repositories",
  "POST /v1/mirrors",
  "POST /v1/sites",
  "POST /v1/receivers",
  "POST /v1/api-tokens",
] as const;

export function isCreating(route: string): boolean {
  return (creatingRoutes as readonly string[]).includes(route);
}
