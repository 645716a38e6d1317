import type { History } from "../../../api/resources/traffic-resources.ts";
import { type Period, resolutions } from "../../../history/steps.ts";
import { useReply } from "./list.ts";

/** The newest step of a chart is fetched again so many times while it lasts. */
const fetchesPerStep = 6;

/** The traffic of a volume, or of all volumes, kept current. `at` is the cluster's time. */
export function useHistory(name: string | undefined, period: Period, at: string): History | null {
  const version = Math.floor((Date.parse(at) * fetchesPerStep) / resolutions[period].stepMs);
  const route = name === undefined ? "GET /v1/history" : "GET /v1/volumes/{name}/history";
  const reply = useReply(route, name === undefined ? { period } : { name, period }, version);
  const isCurrent = reply?.ok && reply.value.everySeconds * 1000 === resolutions[period].stepMs;
  return isCurrent ? reply.value : null;
}
