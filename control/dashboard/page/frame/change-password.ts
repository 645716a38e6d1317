import { useId, useState } from "preact/hooks";
import type { Session } from "../../../api/resources/cluster-resources.ts";
import { api } from "../cluster/api.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";

interface ChangePasswordProps {
  readonly session: Session;
  readonly onDone: () => void;
  readonly onClose: () => void;
}

export function ChangePassword({ session, onDone, onClose }: ChangePasswordProps) {
  const [password, setPassword] = useState("");
  const [newPassword, setNewPassword] = useState("");
  const id = useId();
  const verb = passwordVerb(session);
  const act = () => api("POST /v1/session/password", { password, newPassword });
  return html`<${Confirm} title=${verb} verb=${verb} isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <input type="hidden" autocomplete="username" value=${session.user} />
    ${
      !session.passwordless &&
      html`<div><label for=${`${id}-old`}>Current password</label>
        <input id=${`${id}-old`} name="password" class="field" type="password" autocomplete="current-password" required
          value=${password} onInput=${(event: Event) => setPassword(typed(event))} /></div>`
    }
    <div><label for=${`${id}-new`}>New password</label>
      <input id=${`${id}-new`} name="newPassword" class="field" type="password" autocomplete="new-password" required
        value=${newPassword} onInput=${(event: Event) => setNewPassword(typed(event))} />
      <p class="hint">You stay signed in here, and are signed out everywhere else.</p></div>
  <//>`;
}

export function passwordVerb({ passwordless }: Session): string {
  return passwordless ? "Set password" : "Change password";
}
