import { useEffect, useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { usePage } from "../frame/page-context.ts";
import { emptyPanel, loadingRows } from "../parts/empty.ts";
import type { Children } from "../parts/html.ts";

/** How long to wait for an unknown volume. The live stream is updated every two seconds. */
const awaitedMsMax = 5_000;

/** Returns a volume, or a placeholder. A new volume appears only with the stream's next event. */
export function useVolume(name: string): { volume: Volume } | { volume: null; instead: Children } {
  const { live } = usePage();
  const [isAwaited, setAwaited] = useState(true);
  useEffect(() => {
    const timer = window.setTimeout(() => setAwaited(false), awaitedMsMax);
    return () => clearTimeout(timer);
  }, [name]);
  const volume = live.volumes[name];
  if (volume !== undefined) return { volume };
  const text = "It may have been deleted; then it is under Volumes for a day.";
  const instead = isAwaited ? loadingRows() : emptyPanel(`There is no volume ${name}`, text);
  return { volume: null, instead };
}
