import type { Repository } from "../../../api/resources/backup-resources.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu } from "../parts/menu.ts";
import { tag } from "../parts/notice.ts";
import { problemMark } from "../parts/problems.ts";
import { megabytes, sizeText } from "../text/size.ts";

export type RepositoryVerb = "confirm" | "restore" | "test" | "forget";

export function repositoriesPanel(
  repositories: readonly Repository[],
  /** Starts an action on a repository. Null if the user has the read-only viewer role. */
  ask: ((verb: RepositoryVerb, repository: Repository) => void) | null,
  /** Null unless the user is an admin, who alone adds, confirms and forgets repositories. */
  onAdd: (() => void) | null,
) {
  const isAdmin = onAdd !== null;
  const row = (repository: Repository) => {
    const { name, address, encrypted, confirmed, brick, bytesPerSecondMax } = repository;
    const items = [
      { text: "Restore from it", act: () => ask!("restore", repository) },
      { text: "Test it", act: () => ask!("test", repository) },
      ...(isAdmin
        ? [{ text: "Forget it", isDanger: true, act: () => ask!("forget", repository) }]
        : []),
    ];
    const limits = [
      repository.storedBytes !== undefined && `takes ${sizeText(repository.storedBytes)}`,
      brick !== undefined && `only brick ${brick} reaches it`,
      bytesPerSecondMax !== undefined && `at most ${megabytes(bytesPerSecondMax)} MB/s`,
    ].filter(Boolean);
    return html`<tr key=${name}>
      <th scope="row">${name}<small>${[address, ...limits].join(", ")}</small></th>
      <td><span class="tags">
        ${encrypted ? tag("plain", "Encrypted", "lock") : tag("plain", "Not encrypted")}
        ${!confirmed && tag("warning", "Key not confirmed", "key")}
        ${
          !confirmed &&
          isAdmin &&
          html`<button class="button small" onClick=${() => ask!("confirm", repository)}>Confirm key</button>`
        }</span>${problemMark(repository)}</td>
      <td>${ask !== null && html`<${Menu} isSmall label=${`More for ${name}`} items=${items} />`}</td>
    </tr>`;
  };
  return html`<section class="panel"><header><h2>Repositories</h2>
      ${isAdmin && html`<button class="button small" onClick=${onAdd}>${icon("plus")}Add repository</button>`}
    </header>
    <table class="table repositories">
      <thead><tr><th scope="col">Repository</th><th scope="col">State</th><td></td></tr></thead>
      <tbody>${repositories.map(row)}</tbody></table>
  </section>`;
}
