import { useState } from "preact/hooks";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";

/** Begins a rotation of the cluster's secret. The overview shows it while it is unfinished. */
export function ClusterSecret() {
  const { say } = usePage();
  const [isAsking, setAsking] = useState(false);
  const [revokeTokens, setRevokeTokens] = useState(false);
  const onDone = () => {
    say("The secret is being rotated");
    setAsking(false);
  };
  return html`<section class="panel setting">
    <div><h2>Cluster secret</h2><p class="soft">Rotate it after a brick was removed, or a disk got into other hands.</p></div>
    <button class="button" onClick=${() => setAsking(true)}>Rotate secret</button>
    ${
      isAsking &&
      html`<${Confirm} title="Rotate the cluster's secret?" verb="Rotate" isDanger=${false}
        act=${change("POST /v1/secret/rotate", { revokeTokens })} onDone=${onDone} onClose=${() => setAsking(false)}>
        <p>Hosts are served meanwhile. Unused login links and join tokens end, and copies of cluster.secret on other machines must be made again.</p>
        <p>Users and API tokens keep their access. If an intruder may have used the secret, check them under Users and tokens.</p>
        <label class="check"><input type="checkbox" checked=${revokeTokens}
          onChange=${() => setRevokeTokens(!revokeTokens)} /><span>Revoke the API tokens that the command line has made</span></label><//>`
    }
  </section>`;
}
