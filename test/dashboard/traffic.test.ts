import assert from "node:assert/strict";
import { test } from "node:test";
import { sampleCluster } from "../../control/dashboard/testing/sample-cluster.ts";
import { serveSample } from "../../control/dashboard/testing/sample-server-io.ts";
import { desk, launchBrowser, visit } from "./browser-io.ts";

test("the page forecasts, draws each period, and shows who was busy at a chosen time", async (t) => {
  const cluster = sampleCluster();
  cluster.live.overview.space.forecast = { growthBytesPerDay: 1e9, fullInDays: 45 };
  const [server, browser] = await Promise.all([serveSample(cluster), launchBrowser()]);
  t.after(() => browser.close().then(() => server.close()));
  const { page, faults } = await visit(browser, desk);
  await page.goto(server.url);
  await page.getByText("Full in about 45 days").waitFor();
  await page.getByRole("link", { name: "Who is busy" }).click();
  await page
    .getByRole("region", { name: "Who is busy" })
    .getByRole("link", { name: "vm-store" })
    .waitFor();

  const askedMinutes = async (act: () => Promise<void>) => {
    const [request] = await Promise.all([page.waitForRequest(/\/v1\/top\?.*until/), act()]);
    const query = new URL(request.url()).searchParams;
    return (Date.parse(query.get("until")!) - Date.parse(query.get("since")!)) / 60_000;
  };
  for (const [period, minutes] of Object.entries({ Month: 120, Day: 10, Hour: 1 })) {
    await page.getByRole("button", { name: period, exact: true }).click();
    const chart = page.getByRole("slider", { name: `IOPS in the last ${period}` });
    assert.equal(await askedMinutes(() => chart.click()), minutes);
    await page.getByRole("heading", { name: "Who was busy" }).waitFor();
  }

  await page.goto(`${server.url}/volumes/postgres-main`);
  assert.equal(
    await askedMinutes(() => page.getByRole("slider", { name: "IOPS" }).press("ArrowLeft")),
    1,
  );
  await page.getByText("On postgres-main").waitFor();
  assert.deepEqual(faults.texts, []);
});
