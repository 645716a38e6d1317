import { useState } from "preact/hooks";
import type { ReplyOf } from "../../../api/client/api-call.ts";
import { api } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { ProjectChoice } from "../frame/project-choice.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { Confirm, Dialog } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { type Role, roleChoice } from "./role-choice.ts";

interface AddUserProps {
  /** An existing user, who gets a link for a new password. */
  readonly user?: string;
  readonly onClose: () => void;
}

/** Creates a login link, with which the new user chooses a name and a password. */
export function AddUser({ user, onClose }: AddUserProps) {
  const [role, setRole] = useState<Role>("viewer");
  const [made, setMade] = useState<ReplyOf<"POST /v1/login-links"> | null>(null);
  const [project, setProject] = useState<string>();
  const projects = useList("GET /v1/projects", {}, "");
  const act = () => api("POST /v1/login-links", user === undefined ? { role, project } : { user });
  if (made !== null) {
    // There is one login link per brick. Prefer the one for the brick that serves this page.
    const link = made.links.find((url) => url.startsWith(location.origin)) ?? made.links[0]!;
    return html`<${Dialog} title=${`Send this link to ${user ?? "the new user"}`} onClose=${onClose}>
      <div class="stack">
        <${CodeBlock} text=${link} label=${`Link for ${user ?? "the new user"}`} />
        ${notice("warning", `It works once, within ${made.minutes} minutes, for anybody who has it. It is shown only now.`)}
        ${
          made.fingerprint !== undefined &&
          html`<p class="soft">Browsers warn about the certificate, because it is self-signed. It is the
            right one if it has this SHA-256 fingerprint: <code>${made.fingerprint}</code></p>`
        }
        <div class="actions"><button class="button main" onClick=${onClose}>Done</button></div>
      </div>
    <//>`;
  }
  return html`<${Confirm} title=${user === undefined ? "Add a user" : `Reset the password of ${user}`} verb="Create link" isDanger=${false}
    act=${act} onDone=${setMade} onClose=${onClose}>
    ${user === undefined && roleChoice(role, setRole)}
    ${user === undefined && html`<${ProjectChoice} projects=${projects} chosen=${project} choose=${setProject} />`}
    <p class="soft">You get a link. With it, ${user === undefined ? "the new user chooses a name and a" : `${user} chooses a new`} password.</p>
  <//>`;
}
