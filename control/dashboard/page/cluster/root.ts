/**
 * A reverse proxy may serve the dashboard under a path, such as /end. The page's code writes all
 * paths as if it did not, and they are translated where they meet the browser.
 */

/** That path, or "". The bundle of this module is at ROOT/page/HASH/main.ts. */
export const root = new URL("../..", import.meta.url).pathname.slice(0, -1);

/** A path of the browser's, as the page's code writes it. */
export function withoutRoot(path: string): string {
  return path.slice(root.length);
}
