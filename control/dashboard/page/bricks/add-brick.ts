import { useId, useState } from "preact/hooks";
import type { ReplyOf } from "../../../api/client/api-call.ts";
import { api } from "../cluster/api.ts";
import { bestPortalOf } from "../cluster/portals.ts";
import { usePage } from "../frame/page-context.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { Dialog, useChange } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { notice } from "../parts/notice.ts";
import { refusalNotice } from "../parts/refusal.ts";
import { spanText } from "../text/date-time.ts";
import { hostPattern, isLoopback, joinCommand, setupCommand } from "./join-command.ts";

/** Shows the command that starts a new brick, and waits until the brick has joined. */
export function AddBrick({ onClose }: { onClose: () => void }) {
  const { live } = usePage();
  const [host, setHost] = useState("");
  const [token, setToken] = useState<ReplyOf<"POST /v1/join-tokens"> | null>(null);
  const [before] = useState(() => new Set(Object.keys(live.bricks)));
  const { isBusy, refusal, carryOut } = useChange();
  const id = useId();
  const apiAddress = (live.bricks[live.overview.brick] ?? bestPortalOf(live)).apiAddress;
  const joined = Object.values(live.bricks).find(
    ({ number, status }) => !before.has(String(number)) && status !== "joining",
  );
  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault();
    setToken(await carryOut(api("POST /v1/join-tokens")));
  };
  return html`<${Dialog} title="Add a brick" onClose=${onClose}>
    <form class="stack" onSubmit=${onSubmit}>
      <div><label for=${id}>Address of the new machine</label>
        <input id=${id} class="field" autocomplete="off" spellcheck=${false} required
          pattern=${hostPattern} title="A name or address, without a port" placeholder="10.0.0.6"
          value=${host} readonly=${token !== null}
          onInput=${(event: Event) => setHost(typed(event))} />
        <p class="hint">Without a port. The other bricks and your hosts must reach it there.</p></div>
      ${
        host !== "" &&
        isLoopback(apiAddress) &&
        !isLoopback(host) &&
        notice(
          "warning",
          "The bricks of this cluster listen on their own machine only. Another machine cannot join them.",
        )
      }
      ${refusalNotice(refusal)}
      ${
        token !== null &&
        html`<div><p><b>Run this there, with the folders of its disks</b></p>
            <${CodeBlock} text=${setupCommand({ host, api: apiAddress, token: token.token })}
              label="Command that sets up the new machine" secret=${token.token} />
            <p><b>Or, without the Debian package</b></p>
            <${CodeBlock} text=${joinCommand({ host, api: apiAddress, token: token.token })}
              label="Command that starts the new brick" secret=${token.token} />
            <p class="hint">END must be installed on that machine. The token is shown only now. It works once, and expires in ${spanText(token.minutes * 60)}.</p></div>
          <p class="waiting" role="status">${
            joined === undefined
              ? html`<i class="spinner" aria-hidden="true"></i><span>Waiting for the new brick</span>`
              : html`${icon("check", "good")}<span><b>Brick ${joined.number} has joined.</b> It takes new data now.</span>`
          }</p>`
      }
      <div class="actions">
        <button type="button" class="button" onClick=${onClose}>${joined ? "Done" : "Close"}</button>
        ${token === null && html`<button class="button main" disabled=${isBusy}>Show the command</button>`}
      </div>
    </form>
  <//>`;
}
