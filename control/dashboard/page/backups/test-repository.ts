import { useEffect, useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { ReplyOf } from "../../../api/client/api-call.ts";
import { api } from "../cluster/api.ts";
import { Dialog } from "../parts/dialog.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { withCode } from "../parts/notice.ts";
import { capital, sentence } from "../text/words.ts";

/** Tests a repository's store, and lists the result of each check. */
export function TestRepository({ name, onClose }: { name: string; onClose: () => void }) {
  const [answer, setAnswer] = useState<AdminReply<
    ReplyOf<"POST /v1/repositories/{name}/test">
  > | null>(null);
  useEffect(() => {
    void api("POST /v1/repositories/{name}/test", { name }).then(setAnswer);
  }, [name]);
  return html`<${Dialog} title=${`Test of ${name}`} onClose=${onClose}>
    ${whenLoaded(
      answer,
      ({ items }) =>
        html`<ul class="feed">${items.map(
          ({
            what,
            ok,
            result,
          }) => html`<li>${ok ? icon("check", "good") : icon("warning", "warning")}
          <span>${capital(what)}</span><small>${withCode(sentence(result))}</small></li>`,
        )}</ul>`,
    )}
    <div class="actions"><button class="button" onClick=${onClose}>Close</button></div>
  <//>`;
}
