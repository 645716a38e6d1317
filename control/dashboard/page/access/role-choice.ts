import type { Session } from "../../../api/resources/cluster-resources.ts";
import { html } from "../parts/html.ts";

export type Role = Session["role"];

const roles: readonly (readonly [Role, string, string])[] = [
  ["viewer", "Viewer", "Can see everything except secrets."],
  ["operator", "Operator", "Manages volumes, snapshots, hosts and backups."],
  ["admin", "Admin", "Also manages bricks, repositories and users."],
];

export const roleText = (role: Role, project?: string) =>
  `${roles.find(([name]) => name === role)![1]}${project ? ` in ${project}` : ""}`;

export function roleChoice(chosen: Role, choose: (role: Role) => void) {
  return html`<fieldset><legend>Role</legend><div class="options">
    ${roles.map(
      ([role, title, text]) => html`<label class="option"><input type="radio" name="role"
        checked=${role === chosen} onChange=${() => choose(role)} /><b>${title}</b><span>${text}</span></label>`,
    )}
  </div></fieldset>`;
}
