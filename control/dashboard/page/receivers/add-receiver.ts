import { useId, useState } from "preact/hooks";
import type { Receiver } from "../../../api/receivers/receiver-routes.ts";
import { api } from "../cluster/api.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";

export const kindTexts: Readonly<Record<Receiver["kind"], string>> = {
  slack: "Slack webhook",
  ntfy: "ntfy topic",
  json: "JSON webhook",
  mail: "Mail",
  heartbeat: "Heartbeat",
};

const tlsTexts = { "": "By port: TLS on 465, else STARTTLS", off: "None, and no login" };

const emptyForm = {
  ...{ name: "", kind: "slack", url: "", ca: "" },
  ...{ server: "", tls: "", to: "", from: "", user: "", password: "", helo: "" },
};
type Form = typeof emptyForm;

/** Converts the form to fields of POST /v1/receivers. */
function receiverIn({ name, url, ca, server, tls, to, from, user, password, ...form }: Form) {
  const common = { name, kind: form.kind as Receiver["kind"], ...(ca && { ca }) };
  if (common.kind !== "mail") return { ...common, url: url.trim() };
  const chosen = {
    ...(tls && { tls: "off" as const }),
    ...(from && { from }),
    ...(user && { user }),
    ...(form.helo && { helo: form.helo }),
  };
  const mail = { server, to: to.split(/[\s,]+/).filter(Boolean), ...chosen };
  return { ...common, mail, ...(password && { password }) };
}

export function AddReceiver(props: { onDone: (text: string) => void; onClose: () => void }) {
  const { onDone, onClose } = props;
  const [form, setForm] = useState(emptyForm);
  const id = useId();
  const act = () => api("POST /v1/receivers", receiverIn(form));
  const control = (
    element: string,
    name: keyof Form,
    label: string,
    more: object,
  ) => html`<div key=${name}>
    <label for=${`${id}-${name}`}>${label}</label>
    <${element} id=${`${id}-${name}`} name=${name} class="field" autocomplete="off" spellcheck=${false} value=${form[name]}
      ...${more} onInput=${(event: Event) => setForm({ ...form, [name]: typed(event) })} /></div>`;
  const field = (name: keyof Form, label: string, more = {}) => control("input", name, label, more);
  const choice = (name: keyof Form, label: string, texts: Readonly<Record<string, string>>) => {
    const children = Object.entries(texts).map(
      ([value, text]) => html`<option value=${value}>${text}</option>`,
    );
    return control("select", name, label, { children });
  };
  const mailFields = () => [
    field("server", "Mail server", { required: true, placeholder: "mail.example.org:587" }),
    choice("tls", "Encryption", tlsTexts),
    field("to", "Recipients", { required: true, placeholder: "ops@example.org" }),
    field("from", "Sender", { placeholder: "the first recipient" }),
    field("user", "User", { placeholder: "if the server needs a login" }),
    field("password", "Password", { type: "password", autocomplete: "new-password" }),
    field("helo", "EHLO host", { placeholder: "the machine that sends" }),
  ];
  return html`<${Confirm} title="Add a receiver" verb="Add" isDanger=${false}
    act=${act} onDone=${() => onDone(`${form.name} is added`)} onClose=${onClose}>
    <div class="two">
      ${field("name", "Name", { required: true, placeholder: "ops" })}
      ${choice("kind", "Kind", kindTexts)}
      ${form.kind === "mail" ? mailFields() : field("url", "URL", { required: true, placeholder: "https://" })}
      ${control("textarea", "ca", "CA certificate", { rows: 1, placeholder: "if it has a private CA" })}
    </div>
    <p class="hint">URLs and passwords are stored encrypted, and never shown again.</p>
  <//>`;
}
