import { html } from "../parts/html.ts";

const protections = [
  { copies: 1, text: "No brick may be lost. Takes the space once." },
  { copies: 2, text: "Survives the loss of any 1 brick. Takes 2 times the space." },
  { copies: 3, text: "Survives the loss of any 2 bricks. Takes 3 times the space." },
] as const;

/** Radio buttons for the number of copies. Choices above the number of `bricks` are disabled. */
export function protectionChoice(chosen: number, bricks: number, choose: (copies: number) => void) {
  return html`<fieldset><legend>Protection</legend><div class="options">
    ${protections.map(({ copies, text }) => {
      const isPossible = copies <= bricks;
      const want = `Needs ${copies} bricks; you have ${bricks}.`;
      return html`<label class="option"><input type="radio" name="copies" data-label="Protection" checked=${copies === chosen}
        disabled=${!isPossible} onChange=${() => choose(copies)} />
        <b>${copies === 1 ? "1 copy" : `${copies} copies`}</b><span>${isPossible ? text : want}</span></label>`;
    })}
  </div></fieldset>`;
}
