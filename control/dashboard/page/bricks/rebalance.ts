import type { Overview } from "../../../api/resources/cluster-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { useChange } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { refusalNotice } from "../parts/refusal.ts";

type Mode = Overview["rebalance"];

const modes: readonly (readonly [Mode, string])[] = [
  ["idle", "When hosts are idle"],
  ["on", "Always"],
  ["off", "Never"],
];

/** Sets when rebalancing moves existing data to new bricks. */
export function Rebalance({ mode }: { mode: Mode }) {
  const { isAdmin } = usePage();
  const { isBusy, refusal, carryOut } = useChange();
  return html`<section class="panel setting">
    <div><h2 id="rebalance">Rebalancing</h2><p class="soft">When to move existing data to new bricks.</p></div>
    <div class="choice" role="group" aria-labelledby="rebalance">
      ${modes.map(
        ([
          value,
          text,
        ]) => html`<button aria-pressed=${value === mode} disabled=${isBusy || !isAdmin}
          onClick=${() => carryOut(api("POST /v1/rebalance", { mode: value }))}>${text}</button>`,
      )}
    </div>
    ${refusalNotice(refusal)}
  </section>`;
}

/** Sets whether END chooses the brick that serves each volume. */
export function BalanceVolumes({ isOn }: { isOn: boolean }) {
  const { isAdmin } = usePage();
  const { isBusy, refusal, carryOut } = useChange();
  const button = (balanceVolumes: boolean, text: string) =>
    html`<button aria-pressed=${balanceVolumes === isOn} disabled=${isBusy || !isAdmin}
      onClick=${() => carryOut(api("POST /v1/settings", { balanceVolumes }))}>${text}</button>`;
  return html`<section class="panel setting">
    <div><h2 id="balance-volumes">Volume balancing</h2>
      <p class="soft">Volumes follow their hosts, and spread over the bricks. No data is copied.</p></div>
    <div class="choice" role="group" aria-labelledby="balance-volumes">
      ${button(true, "On")}${button(false, "Off")}
    </div>
    ${refusalNotice(refusal)}
  </section>`;
}
