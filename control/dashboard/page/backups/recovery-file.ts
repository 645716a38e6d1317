import { useId, useState } from "preact/hooks";
import type { Repository } from "../../../api/resources/backup-resources.ts";
import { api } from "../cluster/api.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { Dialog, useChange } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { notice, refusalNotice } from "../parts/notice.ts";

interface RecoveryFileProps {
  readonly repository: Repository;
  /** Null if the file was shown earlier and is no longer available. */
  readonly recoveryFile: string | null;
  readonly onDone: () => void;
  readonly onClose: () => void;
}

/** Shows a new repository's recovery file, then asks for its key to confirm that it was saved. */
export function RecoveryFile({ repository, recoveryFile, onDone, onClose }: RecoveryFileProps) {
  const { name, confirmed, encrypted } = repository;
  const [isShown, show] = useState(recoveryFile !== null);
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
          html`<b>This recovery file is shown only now.</b> Print it, or save it where it outlives this cluster.
            ${encrypted && " Once the cluster is lost, nobody can read the backups without it."}`,
        )}
        <${CodeBlock} text=${recoveryFile} label="Recovery file" />
        <div class="actions"><button class="button main" onClick=${() => (confirmed ? onDone() : show(false))}>
          I have saved it</button></div>
      </div>
    <//>`;
  }
  return html`<${Dialog} title=${`Recovery key of ${name}`} onClose=${onClose}>
    <form class="stack" onSubmit=${onSubmit}>
      <div><label for=${id}>Type the recovery key from the file that you saved</label>
        <input id=${id} class="field code" autocomplete="off" spellcheck=${false} required value=${key}
          placeholder="AGE-SECRET-KEY-1…" onInput=${(event: Event) => setKey(typed(event))} />
        <p class="hint">This confirms that you can read your backups without this cluster.</p></div>
      ${refusalNotice(refusal)}
      <div class="actions">
        ${recoveryFile !== null && html`<button type="button" class="button" onClick=${() => show(true)}>Show the recovery file again</button>`}
        <button class="button main" disabled=${isBusy}>Check the key</button>
      </div>
    </form>
  <//>`;
}
