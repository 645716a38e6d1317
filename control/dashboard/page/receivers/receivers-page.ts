import { useState } from "preact/hooks";
import type { Receiver } from "../../../api/receivers/receiver-routes.ts";
import { api, change } from "../cluster/api.ts";
import { useList, versionOf } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { Confirm } from "../parts/dialog.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu } from "../parts/menu.ts";
import { tag, withCode } from "../parts/notice.ts";
import { problemMark } from "../parts/problems.ts";
import { sentence } from "../text/words.ts";
import { AddReceiver, kindTexts } from "./add-receiver.ts";

/** Lists the receivers of notifications. */
export function ReceiversPage() {
  const { live, isAdmin, say } = usePage();
  const [changes, setChanges] = useState(0);
  const [shown, show] = useState<"add" | { verb: "test" | "remove"; name: string } | null>(null);
  const version = `${versionOf(live)} ${changes}`;
  const receivers = useList("GET /v1/receivers", {}, version);
  useTitle("Notifications");
  const onClose = () => show(null);
  const done = (text: string) => {
    say(text);
    onClose();
    setChanges(changes + 1);
  };
  const row = (receiver: Receiver) => {
    const { name, kind, mail, fault } = receiver;
    const items = [
      { text: "Test", act: () => show({ verb: "test", name }) },
      { text: "Remove", isDanger: true, act: () => show({ verb: "remove", name }) },
    ];
    return html`<tr key=${name}><th scope="row">${name}</th>
      <td data-head="Kind">${kindTexts[kind]}${mail && ` to ${mail.to.join(", ")}`}</td>
      <td data-head="Delivery">${fault ? [tag("warning", "Failing"), " ", withCode(sentence(fault))] : (problemMark(receiver) ?? "No failures")}</td>
      <td><${Menu} isSmall label=${`More for ${name}`} items=${items} /></td></tr>`;
  };
  const question = ({ verb, name }: { verb: "test" | "remove"; name: string }) =>
    verb === "test"
      ? html`<${Confirm} title=${`Test ${name}?`} verb="Send" isDanger=${false} act=${() => sendTest(name)}
          onDone=${() => done(`${name} has got a test message`)} onClose=${onClose}>
          <p>Brick ${live.overview.brick} sends a test message.</p><//>`
      : html`<${Confirm} title=${`Remove ${name}?`} verb="Remove" onClose=${onClose}
          act=${change("POST /v1/receivers/{name}/remove", { name })} onDone=${() => done(`${name} is removed`)}>
          <p>It gets no more messages, and END forgets its URL or password.</p><//>`;
  return html`<div class="page">
    <header class="title">
      <div><h1>Notifications</h1><p>Who is told when a problem lasts, and when it ends.</p></div>
      <div class="actions">
        ${isAdmin && html`<button class="button main" onClick=${() => show("add")}>${icon("plus")}Add receiver</button>`}
      </div>
    </header>
    <section class="panel">${whenLoaded(receivers, (list) =>
      list.length === 0
        ? html`<p class="soft pad">Nobody is told of problems yet.</p>`
        : html`<table class="table access cards">
            <thead><tr><th scope="col">Name</th><th scope="col">Kind</th><th scope="col">Delivery</th><td></td></tr></thead>
            <tbody>${list.map(row)}</tbody></table>`,
    )}</section>
    ${shown === "add" ? html`<${AddReceiver} onDone=${done} onClose=${onClose} />` : shown && question(shown)}
  </div>`;
}

async function sendTest(name: string) {
  const reply = await api("POST /v1/receivers/{name}/test", { name });
  const message = reply.ok && reply.value.fault;
  return message ? { ok: false, fault: { code: "failed", message } } : reply;
}
