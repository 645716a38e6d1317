import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { AdminFault, AdminReply } from "../../../api/api.ts";
import { type Children, html, typed } from "./html.ts";
import { refusalNotice } from "./notice.ts";

interface DialogProps {
  readonly title: string;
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

export function Dialog({ title, onClose, children }: DialogProps) {
  const modal = useModal(onClose);
  const id = useId();
  return html`<dialog ...${modal} aria-labelledby=${id}>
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

interface ConfirmProps {
  readonly title: string;
  /** The label of the confirm button, such as "Delete". */
  readonly verb: string;
  /** Text that the user must type to enable the button. */
  readonly mustType?: string;
  readonly isDanger?: boolean;
  /** Text that explains the consequences of confirming. */
  readonly children?: Children;
  readonly act: () => Promise<AdminReply<unknown>>;
  readonly onDone: () => void;
  readonly onClose: () => void;
}

/** A dialog that asks for confirmation, calls `act`, and shows the error if that fails. */
export function Confirm(props: ConfirmProps) {
  const { title, verb, mustType, isDanger = true, children, act, onDone, onClose } = props;
  const [text, setText] = useState("");
  const { isBusy, refusal, carryOut } = useChange();
  const id = useId();
  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault();
    if ((await carryOut(act())) !== null) onDone();
  };
  return html`<${Dialog} title=${title} onClose=${onClose}>
    <form class="stack" onSubmit=${onSubmit}>
      ${children}
      ${
        mustType !== undefined &&
        html`<div>
          <label for=${id}>Type <b>${mustType}</b> to confirm</label>
          <input id=${id} class="field" autocomplete="off" spellcheck=${false} value=${text}
            onInput=${(event: Event) => setText(typed(event))} />
        </div>`
      }
      ${refusalNotice(refusal)}
      <div class="actions">
        <button type="button" class="button" onClick=${onClose}>Cancel</button>
        <button class=${`button ${isDanger ? "danger" : "main"}`}
          disabled=${isBusy || (mustType !== undefined && text !== mustType)}>${verb}</button>
      </div>
    </form>
  <//>`;
}
