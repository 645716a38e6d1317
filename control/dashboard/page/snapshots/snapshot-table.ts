import type { Snapshot } from "../../../api/resources/snapshot-resources.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu, type MenuItem } from "../parts/menu.ts";
import { problemMark } from "../parts/problems.ts";
import { dateTimeText, dayText } from "../text/date-time.ts";
import { sizeText } from "../text/size.ts";
import type { PastVerb } from "./past-question.ts";
import type { RecoveryPoint } from "./recovery-points.ts";

export function snapshotTable(
  snapshots: readonly Snapshot[],
  now: Date,
  /** Starts an action on a snapshot. Null if the user has the read-only viewer role. */
  ask: ((verb: PastVerb, recoveryPoint: RecoveryPoint) => void) | null,
) {
  const row = (snapshot: Snapshot) => {
    const { id, name, takenAt, volumes, scheduled, lockedUntil, onlyBytes } = snapshot;
    const isLocked = lockedUntil !== undefined && Date.parse(lockedUntil) > now.getTime();
    const recoveryPoint = { ms: Date.parse(takenAt), snapshot };
    const item = (text: string, verb: PastVerb, isDanger = false): MenuItem => ({
      text,
      isDanger,
      act: () => ask!(verb, recoveryPoint),
    });
    const items = [
      item("Clone", "clone"),
      item("Roll back", "rollback", true),
      item("Lock", "lock"),
      ...(isLocked ? [] : [item("Delete", "delete", true)]),
    ];
    return html`<tr key=${id}>
      <td>${dateTimeText(new Date(takenAt), now)}</td>
      <th scope="row" class=${scheduled ? "plain" : ""}>${scheduled ? "Scheduled" : name}${isLocked && icon("lock")}
        ${isLocked && html`<small>Locked until ${dayText(new Date(lockedUntil), now)}</small>`}
        ${volumes.length > 1 && html`<small>With ${volumes.length - 1} more</small>`}${problemMark(snapshot)}</th>
      <td>${onlyBytes === undefined ? "–" : sizeText(onlyBytes)}</td>
      <td>${ask && html`<${Menu} isSmall label=${`More for ${name}`} items=${items} />`}</td>
    </tr>`;
  };
  return html`<table class="table snapshots">
    <thead><tr><th scope="col">Taken</th><th scope="col">Name</th><th scope="col">Frees</th><td></td></tr></thead>
    <tbody>${snapshots.map(row)}</tbody>
  </table>`;
}
