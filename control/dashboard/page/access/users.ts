import { useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { User } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu } from "../parts/menu.ts";
import { dateTimeText } from "../text/date-time.ts";
import { AddUser } from "./add-user.ts";
import { type Role, roleChoice, roleText } from "./role-choice.ts";

interface UsersProps {
  readonly users: AdminReply<User[]>;
  readonly onChange: () => void;
}

export function Users({ users, onChange }: UsersProps) {
  const { now, isAdmin, say } = usePage();
  const [isAdding, setAdding] = useState(false);
  const [removed, remove] = useState<string | null>(null);
  const [changed, setChanged] = useState<{ name: string; role: Role } | null>(null);
  const [forgetful, setForgetful] = useState<string | null>(null);
  const onChanged = () => {
    setChanged(null);
    onChange();
  };
  const onDone = () => {
    say(`${removed} is removed`);
    remove(null);
    onChange();
  };
  const row = ({ name, role, project, createdAt }: User) => {
    const items = [
      { text: "Change role", act: () => setChanged({ name, role }) },
      { text: "Reset password", act: () => setForgetful(name) },
      { text: "Remove", isDanger: true, act: () => remove(name) },
    ];
    return html`<tr key=${name}><th scope="row">${name}</th><td data-head="Role">${roleText(role, project)}</td>
      <td data-head="Added">${dateTimeText(new Date(createdAt), now)}</td>
      <td>${isAdmin && html`<${Menu} isSmall label=${`More for ${name}`} items=${items} />`}</td></tr>`;
  };
  return html`<section class="panel">
    <header><h2>Users</h2>
      ${isAdmin && html`<button class="button small" onClick=${() => setAdding(true)}>${icon("plus")}Add user</button>`}
    </header>
    ${whenLoaded(
      users,
      (list) => html`<table class="table access cards">
        <thead><tr><th scope="col">Name</th><th scope="col">Role</th><th scope="col">Added</th><td></td></tr></thead>
        <tbody>${list.map(row)}</tbody></table>`,
    )}
    ${isAdding && html`<${AddUser} onClose=${() => setAdding(false)} />`}
    ${forgetful !== null && html`<${AddUser} user=${forgetful} onClose=${() => setForgetful(null)} />`}
    ${
      changed !== null &&
      html`<${Confirm} title=${`Role of ${changed.name}`} verb="Change role" isDanger=${false} onDone=${onChanged}
        act=${change("POST /v1/users/{name}/set", changed)} onClose=${() => setChanged(null)}>
        ${roleChoice(changed.role, (role) => setChanged({ ...changed, role }))}
        <p class="soft">The tokens and links that an admin has made end with that role.</p><//>`
    }
    ${
      removed !== null &&
      html`<${Confirm} title=${`Remove ${removed}?`} verb="Remove" onDone=${onDone}
        act=${change("POST /v1/users/{name}/remove", { name: removed })} onClose=${() => remove(null)}>
        <p>${removed} is signed out everywhere at once. The tokens and links that ${removed} has made end, too.</p><//>`
    }
  </section>`;
}
