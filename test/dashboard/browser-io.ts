import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { AxeBuilder } from "@axe-core/playwright";
import {
  type Browser,
  type BrowserContext,
  chromium,
  type Page,
  type Request,
} from "playwright-core";
import { hangMsMax } from "../harness/wait-io.ts";

/** Runs a headless Chromium, which contacts only the page's own server. */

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
export const narrowPhone: View = { width: 375, height: 667, theme: "light" };

/** A script that ends after two frames, when the page is painted and its effects have run. */
export const painted = `new Promise((resolve) =>
  requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(resolve))))`;

/** The texts and buttons that reach beyond the side of the screen, or of their dialog or panel. */
export function overflowing(page: Page): Promise<string[]> {
  return page.evaluate<
    string[]
  >(`[...document.querySelectorAll("button, a, h1, h2, p, td, th, label, .tag")]
    .filter((part) => {
      const { left, right, width } = part.getBoundingClientRect();
      const frame = (part.closest("dialog, .panel") ?? document.body).getBoundingClientRect();
      const isCut = left < Math.max(0, frame.left) - 1 || right > Math.min(innerWidth, frame.right) + 1;
      return width > 1 && isCut;
    })
    .map((part) => part.outerHTML.slice(0, 120))`);
}

/** The uncaught errors and console errors of a page, in order. */
export interface Faults {
  readonly texts: string[];
}

/** Opens a page in a new browser context, and records its errors. */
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
  context.setDefaultTimeout(hangMsMax);
  const page = await context.newPage();
  const texts: string[] = [];
  page.on("pageerror", (error) => texts.push(String(error.stack)));
  page.on("console", (message) => {
    // Chromium logs every failed request, but a 401 before signing in is expected.
    const isSignIn = message.text().includes("401 (Unauthorized)");
    if (message.type() === "error" && !isSignIn) texts.push(message.text());
  });
  return { page, context, faults: { texts } };
}

/**
 * Returns the page's layout shifts that no user input caused. Shifts smaller than a word, as when a
 * number gains a digit, are ignored.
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

/** Starts counting the nodes that are added to or removed from the element at `selector`. */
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
 * Starts measuring the CPU time of the page's main thread, in ms. It varies threefold with the
 * machine, so tests report it and set no limit.
 */
export async function startWorkMeter(page: Page): Promise<() => Promise<number>> {
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Performance.enable", { timeDomain: "threadTicks" });
  return async () => {
    const { metrics } = await devtools.send("Performance.getMetrics");
    return metrics.find(({ name }) => name === "TaskDuration")!.value * 1000;
  };
}

/** The sample cluster answers the dry run that comes before a change. */
export const isChange = (request: Request) =>
  request.method() === "POST" && request.postDataJSON().dryRun === undefined;

export async function accessibilityFaults(page: Page): Promise<string[]> {
  const tags = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];
  const { violations } = await new AxeBuilder({ page }).withTags(tags).analyze();
  return violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(" ")}`);
}
