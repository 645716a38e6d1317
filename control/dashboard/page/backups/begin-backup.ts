import { useState } from "preact/hooks";
import type { Repository } from "../../../api/resources/backup-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { RepositoryChoice } from "./repository-choice.ts";

interface BeginBackupProps {
  readonly volume: string;
  readonly repositories: readonly Repository[];
  /** The repository of the volume's last backup. */
  readonly usual: string | undefined;
  readonly onClose: () => void;
}

export function BeginBackup({ volume, repositories, usual, onClose }: BeginBackupProps) {
  const { say } = usePage();
  const [repository, choose] = useState(usual ?? repositories[0]!.name);
  const onDone = () => {
    say(`The backup of ${volume} has started`);
    onClose();
  };
  return html`<${Confirm} title=${`Back up ${volume} now`} verb="Back up" isDanger=${false}
    act=${() => api("POST /v1/backups", { volumes: [volume], repository })} onDone=${onDone} onClose=${onClose}>
    <${RepositoryChoice} repositories=${repositories} chosen=${repository} choose=${choose} />
    <p class="soft">It backs up the volume as it is now. Hosts keep working, and only new data is sent.</p>
  <//>`;
}
