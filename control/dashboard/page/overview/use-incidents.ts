import { useRef, useState } from "preact/hooks";
import type { Overview } from "../../../api/resources/cluster-resources.ts";
import { type Children, html } from "../parts/html.ts";
import { type Incident, incidentsOf } from "./incidents.ts";

interface ShownIncidents {
  readonly incidents: readonly Incident[];
  /** True if the incidents are resolved. They stay visible until the user closes them. */
  readonly isOver: boolean;
  readonly action: Children;
}

/**
 * Avoids layout shifts: an incident that begins while the page is open appears only when the user
 * presses a button, and a resolved one keeps its panel.
 */
export function useIncidents(overview: Overview): ShownIncidents {
  const now = incidentsOf(overview);
  const begun = useRef<readonly Incident[]>([]);
  const [isOpen, setOpen] = useState(now.length > 0);
  const isOver = now.length === 0;
  const wasOver = useRef(true);
  // Remember the incidents that appeared first. They explain the most, so they are the ones shown
  // once everything is resolved.
  if (!isOver)
    begun.current = wasOver.current ? now : begun.current.map((first) => latest(first, now));
  wasOver.current = isOver;
  const button = (text: string, opens: boolean) =>
    html`<button class="button" onClick=${() => setOpen(opens)}>${text}</button>`;
  if (!isOpen) {
    return { incidents: [], isOver, action: isOver ? null : button("What to do", true) };
  }
  const incidents = isOver ? begun.current : now;
  return { incidents, isOver, action: isOver ? button("Close", false) : null };
}

function latest(incident: Incident, now: readonly Incident[]): Incident {
  const { code, subject } = incident.problem;
  return (
    now.find(({ problem }) => problem.code === code && problem.subject === subject) ?? incident
  );
}
