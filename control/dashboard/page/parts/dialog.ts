import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { AdminFault, AdminReply } from "../../../api/api.ts";
import type { Change } from "../cluster/api.ts";
import { type Children, html, typed } from "./html.ts";
import { lossesNotice } from "./notice.ts";
import { fieldWords, labelIn, refusalNotice } from "./refusal.ts";

interface DialogProps {
  readonly title: string;
  /** A call is in flight. It cannot be taken back, so Escape must not seem to cancel it. */
  readonly isBusy?: boolean;
  readonly onClose: () => void;
  readonly children?: Children;
}

/** Shows a `<dialog>` while its component is mounted. Returns the element's attributes. */
export function useModal(onClose: () => void) {
  const dialog = useRef<HTMLDialogElement>(null);
  const isShown = useRef(true);
  // A plain effect and its cleanup would run after the next paint, which the next key may precede.
  useLayoutEffect(() => {
    const shown = dialog.current!;
    shown.showModal();
    return () => {
      isShown.current = false;
      // close() returns the focus to the element that had it before.
      shown.close();
    };
  }, []);
  // Ignore the close event after unmounting, when another dialog may be open already.
  return { ref: dialog, onClose: () => isShown.current && onClose() };
}

export function Dialog({ title, isBusy = false, onClose, children }: DialogProps) {
  const modal = useModal(onClose);
  const id = useId();
  // Browsers close a dialog at the second Escape even if its event `cancel` is prevented.
  return html`<dialog ...${modal} closedby=${isBusy ? "none" : "closerequest"} aria-labelledby=${id}
    onCancel=${(event: Event) => isBusy && event.preventDefault()}>
    <h2 id=${id}>${title}</h2>
    ${children}
  </dialog>`;
}

/** Tracks an API call of a form: whether it is in flight, and why the last one failed. */
export function useChange() {
  const [refusal, setRefusal] = useState<AdminFault | null>(null);
  const [isBusy, setBusy] = useState(false);
  const carryOut = async <Value>(work: Promise<AdminReply<Value>>): Promise<Value | null> => {
    setBusy(true);
    setRefusal(null);
    const answer = await work;
    setBusy(false);
    if (answer.ok) return answer.value;
    setRefusal(answer.fault);
    return null;
  };
  return { isBusy, refusal, carryOut };
}

/** A form that is being typed into is tried out only after a pause of this length. */
const typingMs = 200;

/** What the change would lose: undefined until that is known, and null if it would be refused. */
function useLosses(change: Change | undefined) {
  const [known, setKnown] = useState<{ key: string; losses: readonly string[] | null }>();
  useEffect(() => {
    if (change === undefined) return;
    let isWanted = true;
    const ask = async () => {
      const losses = await change.losses();
      if (isWanted) setKnown({ key: change.key, losses });
    };
    const timer = setTimeout(() => void ask(), known === undefined ? 0 : typingMs);
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [change?.key]);
  // The last answer stays in view meanwhile, so that the buttons do not jump.
  return {
    shown: known?.losses ?? [],
    losses: known?.key === change?.key ? known?.losses : undefined,
  };
}

/** A refusal may advise a switch that the form lacks, such as `force`. It gets a checkbox then. */
function useSwitches(refusal: AdminFault | null) {
  const form = useRef<HTMLFormElement>(null);
  const [offered, offer] = useState<Readonly<Record<string, boolean>>>({});
  useLayoutEffect(() => {
    const lacking = (refusal?.switches ?? []).filter((field) => !labelIn(form.current, field));
    offer({ ...Object.fromEntries(lacking.map((field) => [field, false])), ...offered });
  }, [refusal]);
  const switchBoxes = Object.entries(offered).map(
    ([
      field,
      isOn,
    ]) => html`<label class="check"><input type="checkbox" name=${field} checked=${isOn}
      onChange=${() => offer({ ...offered, [field]: !isOn })} /><span>${fieldWords(field)}</span></label>`,
  );
  return { form, switches: Object.keys(offered).filter((field) => offered[field]), switchBoxes };
}

interface ConfirmProps {
  readonly title: string;
  /** The label of the confirm button, such as "Delete". */
  readonly verb: string;
  /** Text that the user must type to enable the button. */
  readonly mustType?: string;
  readonly isDanger?: boolean;
  /** Text that explains the consequences of confirming. */
  readonly children?: Children;
  /** For a `Change`, the dialog lists what it would delete or replace. */
  readonly act: Change | (() => Promise<AdminReply<unknown>>);
  /** Gets the reply. */
  readonly onDone: (value: unknown) => void;
  readonly onClose: () => void;
}

/** A dialog that asks for confirmation, calls `act`, and shows the error if that fails. */
export function Confirm(props: ConfirmProps) {
  const { title, verb, mustType, isDanger = true, children, act, onDone, onClose } = props;
  const [text, setText] = useState("");
  const { isBusy, refusal, carryOut } = useChange();
  const { form, switches, switchBoxes } = useSwitches(typeof act === "function" ? null : refusal);
  const change = typeof act === "function" ? undefined : act.with(switches);
  const { shown, losses } = useLosses(change);
  const id = useId();
  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault();
    const reply = typeof act === "function" ? act() : change!.make(Array.isArray(losses));
    const value = await carryOut(reply);
    if (value !== null) onDone(value);
  };
  return html`<${Dialog} title=${title} isBusy=${isBusy} onClose=${onClose}>
    <form ref=${form} class="stack" onSubmit=${onSubmit}>
      ${children}
      ${lossesNotice(shown)}
      ${
        mustType !== undefined &&
        html`<div>
          <label for=${id}>Type <b>${mustType}</b> to confirm</label>
          <input id=${id} class="field" autocomplete="off" spellcheck=${false} value=${text}
            onInput=${(event: Event) => setText(typed(event))} />
        </div>`
      }
      ${refusalNotice(refusal)}
      ${switchBoxes}
      <div class="actions">
        <button type="button" class="button" disabled=${isBusy} onClick=${onClose}>Cancel</button>
        <button class=${`button ${isDanger ? "danger" : "main"}`}
          aria-disabled=${change !== undefined && losses === undefined}
          disabled=${isBusy || (mustType !== undefined && text !== mustType)}>${verb}</button>
      </div>
    </form>
  <//>`;
}
