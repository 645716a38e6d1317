import { useState } from "preact/hooks";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { loadingRows } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { ApiTokens } from "./api-tokens.ts";
import { Credentials } from "./credentials.ts";
import { Users } from "./users.ts";

/** Lists the users and API tokens. */
export function AccessPage() {
  const { live, isAdmin } = usePage();
  const [changes, setChanges] = useState(0);
  const version = `${live.overview.events[0]?.sequence} ${changes}`;
  const users = useList("GET /v1/users", {}, version);
  const tokens = useList("GET /v1/api-tokens", {}, version);
  useTitle("Users and tokens");
  const onChange = () => setChanges(changes + 1);
  return html`<div class="page">
    <header class="title"><div><h1>Users and tokens</h1>
      <p>Who may view this cluster, and who may change it.</p></div></header>
    ${
      // Both panels appear together; otherwise the second would jump when the first loads.
      users === null || tokens === null
        ? loadingRows()
        : html`<${Users} users=${users} onChange=${onChange} />
            <${ApiTokens} tokens=${tokens} onChange=${onChange} />
            ${isAdmin && html`<${Credentials} version=${version} onChange=${onChange} />`}`
    }
  </div>`;
}
