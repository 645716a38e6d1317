import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { html } from "../parts/html.ts";
import { TrafficPanel } from "./traffic-panel.ts";

export function TrafficPage() {
  const { live } = usePage();
  useTitle("Traffic");
  return html`<div class="page">
    <header class="title">
      <div><h1>Traffic</h1><p>Who is busy now, and who was. Choose a time in a chart.</p></div>
    </header>
    <${TrafficPanel} traffic=${live.overview.traffic} />
  </div>`;
}
