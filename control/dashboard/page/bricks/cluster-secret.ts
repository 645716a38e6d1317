import { useEffect, useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import { api, change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { CodeBlock, saveButtons } from "../parts/code-block.ts";
import { Confirm, Dialog } from "../parts/dialog.ts";
import { loadingRows } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { refusalNotice } from "../parts/refusal.ts";

const pollEveryMs = 500;

/** Shows the cluster's recovery key, and rotates the secret, which replaces that key. */
export function ClusterSecret() {
  const { say } = usePage();
  const [isAsking, setAsking] = useState(false);
  const [revokeTokens, setRevokeTokens] = useState(false);
  const [isKeyShown, showKey] = useState(false);
  const onDone = () => {
    say("The secret is being rotated");
    showKey(true);
    setAsking(false);
  };
  return html`<section class="panel setting">
    <div><h2>Recovery key</h2><p class="soft">It opens the data disks after a reinstallation, or on other machines.</p></div>
    <button class="button" onClick=${() => showKey(true)}>Show recovery key</button>
    ${isKeyShown && html`<${RecoveryKey} onClose=${() => showKey(false)} />`}
  </section>
  <section class="panel setting">
    <div><h2>Cluster secret</h2><p class="soft">Rotate it after a brick was removed, or a disk got into other hands.</p></div>
    <button class="button" onClick=${() => setAsking(true)}>Rotate secret</button>
    ${
      isAsking &&
      html`<${Confirm} title="Rotate the cluster's secret?" verb="Rotate" isDanger=${false}
        act=${change("POST /v1/secret/rotate", { revokeTokens })} onDone=${onDone} onClose=${() => setAsking(false)}>
        <p>Hosts are served meanwhile. Unused login links and join tokens end, and copies of cluster.secret on other machines must be made again.</p>
        <p>The recovery key changes too. Save the new one, which is shown next.</p>
        <p>Users and API tokens keep their access. If an intruder may have used the secret, check them under Users and tokens.</p>
        <label class="check"><input type="checkbox" checked=${revokeTokens}
          onChange=${() => setRevokeTokens(!revokeTokens)} /><span>Revoke the API tokens that the command line has made</span></label><//>`
    }
  </section>`;
}

/** Waits for the end of a rotation, because a key from before it would soon open nothing. */
function RecoveryKey({ onClose }: { onClose: () => void }) {
  const [reply, setReply] = useState<AdminReply<{ recoveryKey: string }>>();
  const [progress, setProgress] = useState<string>();
  useEffect(() => {
    let isOpen = true;
    const ask = async () => {
      const secret = await api("GET /v1/secret");
      if (!isOpen) return;
      setProgress(secret.ok ? secret.value.progress : undefined);
      if (!secret.ok) setReply(secret);
      else if (secret.value.progress !== undefined) setTimeout(() => void ask(), pollEveryMs);
      else setReply(await api("GET /v1/secret/recovery-key"));
    };
    void ask();
    return () => {
      isOpen = false;
    };
  }, []);
  return html`<${Dialog} title="The cluster's recovery key" onClose=${onClose}>
    <div class="stack">
      ${progress !== undefined && html`<p>The secret is being rotated: ${progress}.</p>`}
      ${reply === undefined && loadingRows()}
      ${refusalNotice(reply?.ok === false ? reply.fault : null)}
      ${
        reply?.ok &&
        html`${notice("warning", html`<b>Keep this key outside the cluster.</b> If the systems of all machines are lost, encrypted volumes cannot be read without it.`)}
          <${CodeBlock} text=${reply.value.recoveryKey} label="Recovery key" />`
      }
      <div class="actions">${reply?.ok && saveButtons(`${reply.value.recoveryKey}\n`, "endisk-recovery.key")}
        <button type="button" class="button main" onClick=${onClose}>Done</button></div>
    </div>
  <//>`;
}
