import { useEffect, useId, useState } from "preact/hooks";
import { api } from "../cluster/api.ts";
import { root, withoutRoot } from "../cluster/root.ts";
import { useTitle } from "../frame/title.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { useChange } from "../parts/dialog.ts";
import { logo } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { refusalNotice } from "../parts/refusal.ts";
import { brickWork } from "./brick-work.ts";

/**
 * The sign-in form. If the URL has a login link's code after "#", it sets a new password. If the
 * link also names a user, as that of `endisk up` does, it signs in as that user without asking.
 */
export function LoginPage({ onSignedIn }: { onSignedIn: () => void }) {
  const isLink = withoutRoot(location.pathname) === "/login";
  const [code, setCode] = useState(() => (isLink ? location.hash.slice(1) : ""));
  const linkUser = code === "" ? null : new URLSearchParams(location.search).get("as");
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const { isBusy, refusal, carryOut } = useChange();
  const id = useId();
  const isFirst = code !== "";
  useTitle(isFirst ? "Choose a password" : "Sign in");
  const leave = () => {
    history.replaceState(null, "", isLink ? `${root}/` : location.pathname);
    onSignedIn();
  };
  useEffect(() => {
    if (linkUser === null) return;
    const reply = api("POST /v1/session/first", { code, name: linkUser, password: null });
    // If the link was used, this browser may have a session from that time.
    void carryOut(reply).then(() => {
      setCode("");
      leave();
    });
  }, []);
  if (linkUser !== null) return null;
  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault();
    const reply = isFirst
      ? api("POST /v1/session/first", { code, name, password })
      : api("POST /v1/session", { name, password });
    if ((await carryOut(reply)) !== null) leave();
  };
  return html`<div class="login">
    ${brickWork()}
    <main><form class="stack" onSubmit=${onSubmit}>
      <p class="brand">${logo()}<span><b>END</b><small>${location.hostname}</small></span></p>
      <h1>${isFirst ? "Choose a password" : "Sign in"}</h1>
      <div><label for=${`${id}-name`}>Name</label>
        <input id=${`${id}-name`} name="name" class="field" autocomplete="username" spellcheck=${false} required
          value=${name} onInput=${(event: Event) => setName(typed(event))} /></div>
      <div><label for=${`${id}-password`}>Password</label>
        <input id=${`${id}-password`} name="password" class="field" type="password" required
          autocomplete=${isFirst ? "new-password" : "current-password"}
          value=${password} onInput=${(event: Event) => setPassword(typed(event))} /></div>
      ${refusalNotice(refusal)}
      <button class="button main" disabled=${isBusy}>${isFirst ? "Set password and sign in" : "Sign in"}</button>
      ${
        !isFirst &&
        html`<div class="first-time"><p class="soft">First time? Run this on any brick, with its data
          directory in place of DIR, and open the link that it prints. For a lost password,
          add <code>--user NAME</code>.</p>
          <${CodeBlock} text="endisk login --data DIR" label="Command that prints a link" /></div>`
      }
    </form></main>
  </div>`;
}
