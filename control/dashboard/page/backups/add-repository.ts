import { useId, useState } from "preact/hooks";
import type { ReplyOf } from "../../../api/client/api-call.ts";
import { api } from "../cluster/api.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { emptyStore, StoreFields, type StoreInput, storeIn } from "./store-fields.ts";

export type NewRepository = ReplyOf<"POST /v1/repositories">;

interface AddRepositoryProps {
  readonly onAdded: (made: NewRepository) => void;
  readonly onClose: () => void;
}

const kinds: readonly (readonly [StoreInput["kind"], title: string, text: string])[] = [
  ["s3", "S3 store", "A bucket, at Amazon or any other service that speaks S3."],
  ["folder", "Folder", "A mounted share, or a removable disk."],
  ["servers", "Backup servers", "Other machines that run END's backup server."],
];

export function AddRepository({ onAdded, onClose }: AddRepositoryProps) {
  const [name, setName] = useState("");
  const [store, setStore] = useState(emptyStore);
  const [wantsKey, setWantsKey] = useState(true);
  const [isThere, setThere] = useState(false);
  const [key, setKey] = useState("");
  const id = useId();
  const isOnServers = store.kind === "servers";
  const encrypt = wantsKey || isOnServers;
  const act = () =>
    api("POST /v1/repositories", {
      name,
      encrypt,
      ...storeIn(store, name),
      ...(isThere && { key }),
    });
  const text = (label: string, value: string, set: (text: string) => void, placeholder: string) =>
    html`<div><label for=${`${id}-${placeholder}`}>${label}</label>
      <input id=${`${id}-${placeholder}`} class="field" autocomplete="off" spellcheck=${false} required
        placeholder=${placeholder} value=${value} onInput=${(event: Event) => set(typed(event))} /></div>`;
  return html`<${Confirm} title="Add a repository" verb="Add repository" isDanger=${false}
    act=${act} onDone=${onAdded} onClose=${onClose}>
    <fieldset><legend>Where the backups go</legend><div class="options">${kinds.map(
      ([kind, title, about]) => html`<label class="option"><input type="radio" name="kind"
        checked=${kind === store.kind} onChange=${() => setStore({ ...store, kind })} />
        <b>${title}</b><span>${about}</span></label>`,
    )}</div></fieldset>
    ${text("Name", name, setName, "offsite")}
    <${StoreFields} input=${store} onInput=${setStore} />
    <label class="check"><input type="checkbox" name="encrypt" checked=${encrypt} disabled=${isOnServers}
        onChange=${() => setWantsKey(!wantsKey)} />
      <span><b>Encrypt</b><small>Those who store the backups cannot read them.</small></span></label>
    <label class="check"><input type="checkbox" checked=${isThere} onChange=${() => setThere(!isThere)} />
      <span>It exists already, with backups in it</span></label>
    ${isThere && text("Recovery key, from its recovery file", key, setKey, "AGE-SECRET-KEY-1…")}
  <//>`;
}
