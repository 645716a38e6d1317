import { useId, useState } from "preact/hooks";
import { api } from "../cluster/api.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";

interface ChangePasswordProps {
  readonly user: string;
  readonly onDone: () => void;
  readonly onClose: () => void;
}

export function ChangePassword({ user, onDone, onClose }: ChangePasswordProps) {
  const [password, setPassword] = useState("");
  const [newPassword, setNewPassword] = useState("");
  const id = useId();
  const act = () => api("POST /v1/session/password", { password, newPassword });
  return html`<${Confirm} title="Change your password" verb="Change password" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <input type="hidden" autocomplete="username" value=${user} />
    <div><label for=${`${id}-old`}>Current password</label>
      <input id=${`${id}-old`} class="field" type="password" autocomplete="current-password" required
        value=${password} onInput=${(event: Event) => setPassword(typed(event))} /></div>
    <div><label for=${`${id}-new`}>New password</label>
      <input id=${`${id}-new`} class="field" type="password" autocomplete="new-password" required
        value=${newPassword} onInput=${(event: Event) => setNewPassword(typed(event))} />
      <p class="hint">You stay signed in here, and are signed out everywhere else.</p></div>
  <//>`;
}
