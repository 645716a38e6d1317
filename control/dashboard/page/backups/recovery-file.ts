import { useEffect, useId, useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { Repository } from "../../../api/resources/backup-resources.ts";
import { api } from "../cluster/api.ts";
import { CodeBlock, saveButtons } from "../parts/code-block.ts";
import { Dialog, useChange } from "../parts/dialog.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { refusalNotice } from "../parts/refusal.ts";

interface RecoveryFileProps {
  readonly repository: Repository;
  /** Null if the page has been loaded anew since the repository was added. */
  readonly recoveryFile: string | null;
  readonly onDone: () => void;
  readonly onClose: () => void;
}

/** Shows a new repository's recovery file, then asks for its key to confirm that it was saved. */
export function RecoveryFile({ repository, recoveryFile, onDone, onClose }: RecoveryFileProps) {
  const { name, confirmed, encrypted } = repository;
  const [fetched, setFetched] = useState<AdminReply<{ recoveryFile: string }> | null>(null);
  useEffect(() => {
    if (recoveryFile !== null) return;
    void api("GET /v1/repositories/{name}/recovery-file", { name }).then(setFetched);
  }, []);
  const file = recoveryFile === null ? fetched : ({ ok: true, value: { recoveryFile } } as const);
  const [isShown, show] = useState(true);
  const [key, setKey] = useState("");
  const { isBusy, refusal, carryOut } = useChange();
  const id = useId();
  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault();
    const reply = api("POST /v1/repositories/{name}/confirm", { name, key });
    if ((await carryOut(reply)) !== null) onDone();
  };
  if (isShown) {
    return html`<${Dialog} title=${`Recovery file of ${name}`} onClose=${onClose}>
      <div class="stack">
        ${notice(
          "warning",
          html`<b>This recovery file is shown only ${confirmed ? "now" : "until you confirm its key"}.</b> Print it, or save it where it outlives this cluster.
            ${encrypted && " Once the cluster is lost, nobody can read the backups without it."}`,
        )}
        ${whenLoaded(file, (shown) => html`<${CodeBlock} text=${shown.recoveryFile} label="Recovery file" />`)}
        <div class="actions">
          ${file?.ok && saveButtons(file.value.recoveryFile, `${name}.recovery.txt`)}
          <button class="button main" onClick=${() => (confirmed ? onDone() : show(false))}>
            I have saved it</button></div>
      </div>
    <//>`;
  }
  return html`<${Dialog} title=${`Recovery key of ${name}`} isBusy=${isBusy} onClose=${onClose}>
    <form class="stack" onSubmit=${onSubmit}>
      <div><label for=${id}>Type the recovery key from the file that you saved</label>
        <input id=${id} name="key" data-label="Recovery key" class="field code" autocomplete="off" spellcheck=${false} required value=${key}
          placeholder="AGE-SECRET-KEY-1…" onInput=${(event: Event) => setKey(typed(event))} />
        <p class="hint">This confirms that you can read your backups without this cluster.</p></div>
      ${refusalNotice(refusal)}
      <div class="actions">
        <button type="button" class="button" onClick=${() => show(true)}>Show the recovery file again</button>
        <button class="button main" disabled=${isBusy}>Check the key</button>
      </div>
    </form>
  <//>`;
}
