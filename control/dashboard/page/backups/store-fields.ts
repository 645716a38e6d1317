import { useId } from "preact/hooks";
import { usePage } from "../frame/page-context.ts";
import { html, typed } from "../parts/html.ts";

/** The form fields that say where a new repository is stored. */
export interface StoreInput {
  readonly kind: "s3" | "folder" | "servers";
  /** An S3 bucket with a prefix, or a folder. */
  readonly address: string;
  readonly endpoint: string;
  readonly region: string;
  readonly accessKeyId: string;
  /** The S3 secret key or, if `kind` is "servers", the backup servers' access tokens. */
  readonly secretAccessKey: string;
  /** Certificates (PEM) to trust besides the system's. */
  readonly ca: string;
  /** For a repository in a folder: the only brick that can access it, or 0 if all bricks can. */
  readonly brick: number;
}

export const emptyStore: StoreInput = {
  kind: "s3",
  address: "",
  endpoint: "",
  region: "",
  accessKeyId: "",
  secretAccessKey: "",
  ca: "",
  brick: 0,
};

/** Converts the form to fields of POST /v1/repositories. */
export function storeIn({ kind, brick, ...s3 }: StoreInput, name: string) {
  const { address, secretAccessKey } = s3;
  if (kind === "s3") return { ...s3, address: `s3://${address}` };
  if (kind === "servers") return { address: `servers:${name}`, secretAccessKey };
  return { address, ...(brick !== 0 && { brick }) };
}

type Texts = Exclude<keyof StoreInput, "kind" | "brick">;

interface StoreFieldsProps {
  readonly input: StoreInput;
  readonly onInput: (input: StoreInput) => void;
}

export function StoreFields({ input, onInput }: StoreFieldsProps) {
  const { live } = usePage();
  const id = useId();
  const field = (name: Texts, label: string, more: object = {}) => html`<div>
    <label for=${`${id}-${name}`}>${label}</label>
    <input id=${`${id}-${name}`} name=${name} class="field" autocomplete="off" spellcheck=${false} value=${input[name]}
      ...${more} onInput=${(event: Event) => onInput({ ...input, [name]: typed(event) })} /></div>`;
  if (input.kind === "s3") {
    return html`<div class="two">
      ${field("address", "Bucket and folder in it", { required: true, placeholder: "backup/end" })}
      ${field("endpoint", "Endpoint", { placeholder: "https://s3.example.org" })}
      ${field("accessKeyId", "Access key ID", { required: true })}
      ${field("secretAccessKey", "Secret access key", { required: true, type: "password" })}
      ${field("region", "Region", { placeholder: "if the service needs one" })}
      <div><label for=${id}>CA certificate</label>
        <textarea id=${id} name="ca" class="field code" rows="1" spellcheck=${false} placeholder="if the store has a private CA"
          value=${input.ca} onInput=${(event: Event) => onInput({ ...input, ca: typed(event) })}></textarea></div></div>`;
  }
  if (input.kind === "servers") {
    return html`<div><label for=${id}>Access tokens, one per line</label>
      <textarea id=${id} name="secretAccessKey" class="field code" rows="4" spellcheck=${false} required
        onInput=${(event: Event) => onInput({ ...input, secretAccessKey: typed(event) })}></textarea>
      <p class="hint">On each backup server, <code>endisk backup-server open</code> prints one.</p></div>`;
  }
  const onBrick = (event: Event) => onInput({ ...input, brick: Number(typed(event)) });
  return html`<div class="two">
    ${field("address", "Folder", { required: true, placeholder: "/srv/backup" })}
    <div><label for=${id}>Which bricks have it</label>
      <select id=${id} name="brick" class="field" onChange=${onBrick}>
        <option value="0" selected=${input.brick === 0}>All, by a shared mount</option>
        ${Object.values(live.bricks).map(
          ({ number }) =>
            html`<option value=${number} selected=${number === input.brick}>Only brick ${number}</option>`,
        )}</select></div></div>`;
}
