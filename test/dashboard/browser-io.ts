import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { type Browser, type BrowserContext, chromium, type Page } from "playwright-core";

/** A real Chromium without a window, which talks to nobody but the page's own server. */

const names = ["chromium", "chromium-browser", "google-chrome"] as const;
/** Without these, Chromium looks for updates and for Google's services. */
const quiet = ["--disable-background-networking", "--disable-component-update", "--disable-sync"];

export function launchBrowser(): Promise<Browser> {
  const folders = (process.env.PATH ?? "").split(delimiter);
  const program = names
    .flatMap((name) => folders.map((folder) => join(folder, name)))
    .find((path) => existsSync(path));
  if (program === undefined) throw new Error("no Chromium: run `apt-get install chromium`");
  return chromium.launch({ executablePath: program, args: quiet });
}

export interface View {
  readonly width: number;
  readonly height: number;
  readonly theme: "light" | "dark";
}

export const desk: View = { width: 1440, height: 900, theme: "light" };
export const phone: View = { width: 390, height: 844, theme: "dark" };

/** What should never happen on a page, as it came. */
export interface Faults {
  readonly texts: string[];
}

/** A new visitor, with whatever goes wrong in the browser written down. */
export async function visit(
  browser: Browser,
  { width, height, theme }: View,
): Promise<{ page: Page; context: BrowserContext; faults: Faults }> {
  const context = await browser.newContext({
    viewport: { width, height },
    colorScheme: theme,
    timezoneId: "UTC",
    permissions: ["clipboard-read", "clipboard-write"],
    ignoreHTTPSErrors: true,
  });
  const page = await context.newPage();
  const texts: string[] = [];
  page.on("pageerror", (error) => texts.push(String(error.stack)));
  page.on("console", (message) => {
    // Chromium reports each refusal, and being asked to sign in is one.
    const isSignIn = message.text().includes("401 (Unauthorized)");
    if (message.type() === "error" && !isSignIn) texts.push(message.text());
  });
  return { page, context, faults: { texts } };
}

/**
 * What has moved by itself. The browser counts how much of the window that was: a number that gets
 * another digit moves its unit, and that is less than `aWord`.
 */
export function movedParts(page: Page): Promise<string[]> {
  return page.evaluate<string[]>(`new Promise((resolve) => {
    const aWord = 0.005;
    const moved = [];
    const add = (entries) => {
      for (const { value, hadRecentInput, sources } of entries) {
        if (hadRecentInput || value < aWord) continue;
        const texts = sources.map(({ node }) => (node?.outerHTML ?? node?.textContent ?? "").slice(0, 100));
        moved.push(value.toFixed(4) + ": " + texts.join(" | "));
      }
    };
    const observer = new PerformanceObserver((list) => add(list.getEntries()));
    observer.observe({ type: "layout-shift", buffered: true });
    requestAnimationFrame(() => setTimeout(() => {
      add(observer.takeRecords());
      resolve(moved);
    }));
  })`);
}

/** Counts, from now on, how often nodes come or go in the first match of a CSS selector. */
export async function countChanges(page: Page, selector: string): Promise<() => Promise<number>> {
  await page.evaluate(`{
    window.changes = 0;
    new MutationObserver((records) => { window.changes += records.length; }).observe(
      document.querySelector(${JSON.stringify(selector)}),
      { subtree: true, childList: true },
    );
  }`);
  return () => page.evaluate<number>("window.changes");
}

/**
 * Milliseconds that the page's main thread has worked since it was opened. They vary threefold
 * with the machine, so tests report them and set no limit.
 */
export async function startWorkMeter(page: Page): Promise<() => Promise<number>> {
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Performance.enable", { timeDomain: "threadTicks" });
  return async () => {
    const { metrics } = await devtools.send("Performance.getMetrics");
    return metrics.find(({ name }) => name === "TaskDuration")!.value * 1000;
  };
}
