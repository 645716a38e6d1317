import { useEffect, useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { usePage } from "../frame/page-context.ts";
import { emptyPanel, loadingRows } from "../parts/empty.ts";
import type { Children } from "../parts/html.ts";

/** How long to wait for a new volume to appear in the live stream, which updates every 2 s. */
const awaitedMsMax = 5_000;

/** Returns the volume from the live stream, or a placeholder while the stream lacks it. */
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
