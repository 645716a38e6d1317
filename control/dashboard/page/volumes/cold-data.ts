import { useId } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { useList } from "../cluster/list.ts";
import { html, typed } from "../parts/html.ts";
import { spanText } from "../text/date-time.ts";
import { partText, sizeText } from "../text/size.ts";
import { counted } from "../text/words.ts";

export interface ColdData {
  readonly copies: number;
  readonly code?: Volume["code"];
  readonly compress: boolean;
}

interface ColdDataProps {
  readonly chosen: ColdData;
  readonly isEncrypted: boolean;
  readonly choose: (chosen: ColdData) => void;
}

/** Fields for the erasure code and compression. A code also sets the copies that go with it. */
export function ColdDataChoice({ chosen, isEncrypted, choose }: ColdDataProps) {
  const id = useId();
  const all = useList("GET /v1/codes", {}, "");
  const codes = all?.ok ? all.value.filter(({ code }) => code !== undefined) : [];
  const onChange = (event: Event) => {
    const { code, copies = chosen.copies } = codes.find(({ code }) => code === typed(event)) ?? {};
    choose({ ...chosen, code, copies });
  };
  const warning = codes.find(({ code }) => code === chosen.code)?.warning;
  return html`<div><label for=${id}>Erasure code</label>
    <select id=${id} name="code" class="field" onChange=${onChange}>
      <option value="" selected=${chosen.code === undefined}>None</option>
      ${codes.map(({ code, cost, survivesBricks, fitsBytes, obstacle }) => {
        const facts = `${cost} times the space, survives ${counted(survivesBricks, "lost brick")}, ${sizeText(fitsBytes)} fit`;
        return html`<option value=${code} selected=${code === chosen.code}
          disabled=${obstacle !== undefined}>${obstacle ?? `${code}: ${facts}`}</option>`;
      })}
    </select>
    <p class="hint">Data that have not changed for an hour take less space, and are slower to read.
      ${warning && ` Mind that ${warning}.`}</p></div>
    <label class="check"><input type="checkbox" name="compress" checked=${chosen.compress} disabled=${isEncrypted}
      onChange=${() => choose({ ...chosen, compress: !chosen.compress })} />
      <span><b>Compress cold data</b><small>Encrypted data cannot be compressed.</small></span></label>`;
}

/** The terms and facts that say how a volume's data are stored now. */
export function codingFacts({ code, copies, coding }: Volume): string[][] {
  if (coding === undefined) return [];
  if (!coding.counted) return [["Cold data", "Being counted"]];
  const { dataBytes, codedBytes, waitingBytes, storedBytes, leftSeconds, waitsFor } = coding;
  const until = leftSeconds ? `about ${spanText(leftSeconds)} left` : "once they are cold";
  const savedBytes = Math.max(0, copies * dataBytes - storedBytes);
  return [
    ...(code ? [[`In code ${code}`, partText(codedBytes, dataBytes)]] : []),
    ...(waitingBytes > 0
      ? [["To convert", `${sizeText(waitingBytes)}; ${waitsFor ?? until}`]]
      : []),
    ["On the bricks", `${sizeText(storedBytes)}, which saves ${sizeText(savedBytes)}`],
  ];
}
