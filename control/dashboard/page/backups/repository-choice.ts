import { useId } from "preact/hooks";
import type { Repository } from "../../../api/resources/backup-resources.ts";
import { html, typed } from "../parts/html.ts";

interface RepositoryChoiceProps {
  readonly repositories: readonly Repository[];
  readonly chosen: string;
  readonly choose: (name: string) => void;
}

/** A drop-down of repositories, hidden if there is only one. */
export function RepositoryChoice({ repositories, chosen, choose }: RepositoryChoiceProps) {
  const id = useId();
  if (repositories.length < 2) return null;
  return html`<div><label for=${id}>Repository</label>
    <select id=${id} class="field" onChange=${(event: Event) => choose(typed(event))}>
      ${repositories.map(({ name }) => html`<option selected=${name === chosen}>${name}</option>`)}
    </select></div>`;
}
