import { useRef, useState } from "preact/hooks";
import type { Overview } from "../../../api/resources/cluster-resources.ts";
import { type Children, html } from "../parts/html.ts";
import { type Incident, incidentsOf } from "./incidents.ts";

interface ShownIncidents {
  readonly incidents: readonly Incident[];
  /** They are over, and only stay until the reader closes them. */
  readonly isOver: boolean;
  readonly action: Children;
}

/**
 * Nothing on the page moves unless the reader moves it: trouble that begins meanwhile waits behind
 * a button, and trouble that ends leaves its panel in place.
 */
export function useIncidents(overview: Overview): ShownIncidents {
  const now = incidentsOf(overview);
  const begun = useRef<readonly Incident[]>([]);
  const [isOpen, setOpen] = useState(now.length > 0);
  const isOver = now.length === 0;
  const wasOver = useRef(true);
  // What trouble began with says more, once it is over, than the last thing that was wrong.
  if (!isOver) begun.current = wasOver.current ? now : begun.current.map((one) => latest(one, now));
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
  return now.find(({ problem }) => problem.code === incident.problem.code) ?? incident;
}
