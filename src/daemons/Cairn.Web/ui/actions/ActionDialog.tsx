import { useEffect, useRef, useState } from "preact/hooks";
import { refreshQueries } from "../api/useQuery";
import { Command } from "../components/Command";
import { useStore } from "../store";
import { buildArguments, getEditableFields, getInitialValues, openRequest, type ActionRequest } from "./actionRequest";
import { ConfirmationInput, FieldInput } from "./inputs";
import { OutcomeNote, PreviewNotes } from "./notes";
import { runAction, type Outcome } from "./runAction";
import { usePreview } from "./usePreview";

/** Shows the dialog that an `ActionButton` has opened, if there is one. */
export function OpenActionDialog() {
  const request = useStore(openRequest);
  return request ? <ActionDialog {...request} /> : null;
}

/**
 * The dialog first shows the action's form with a preview of its effects. Once the user has submitted it, the action
 * runs for one target after the other, and their outcomes replace the form.
 */
function ActionDialog(request: ActionRequest) {
  const { action, targets } = request;
  const dialog = useRef<HTMLDialogElement>(null);
  const [formValues, setFormValues] = useState(getInitialValues(request));
  const [typedConfirmation, setTypedConfirmation] = useState("");
  const [isSubmitted, setIsSubmitted] = useState(false);
  const [outcomes, setOutcomes] = useState<Outcome[]>([]);
  const preview = usePreview(request, formValues);

  const isConfirmed = !preview.confirmation || typedConfirmation.trim() === preview.confirmation;
  const isReady = preview.isRunnable && isConfirmed;
  const isFinished = isSubmitted && outcomes.length === targets.length;

  useEffect(() => {
    dialog.current!.showModal();
    focusFirstEmptyInput(dialog.current!);
  }, []);

  // Submitting removes or disables the element that has the focus, so the focus moves to the Close button.
  useEffect(() => {
    if (isSubmitted) {
      dialog.current!.querySelector<HTMLElement>("footer button")!.focus();
    }
  }, [isSubmitted, outcomes]);

  async function submit(event: Event) {
    event.preventDefault();
    if (!isReady) {
      return;
    }

    setIsSubmitted(true);
    for (const [index, plan] of preview.plans.entries()) {
      const actionArguments = buildArguments(action, targets[index], formValues);
      const outcome = await runAction(action, actionArguments, plan);
      setOutcomes((earlier) => [...earlier, outcome]);
    }
    refreshQueries();
  }

  function close() {
    dialog.current!.close();
  }

  const visibleFields = isSubmitted ? [] : getEditableFields(request);
  const asksForConfirmation = !isSubmitted && !preview.refusal;
  return (
    <dialog ref={dialog} aria-labelledby="action-title" onClose={() => openRequest.set(undefined)}>
      <form onSubmit={submit}>
        <h2 id="action-title">
          {action.title}
          {targets.length > 1 && ` (${targets.length})`}
        </h2>
        {visibleFields.map((field) => (
          <FieldInput
            key={field.key}
            field={field}
            value={formValues[field.key]}
            onChange={(text) => setFormValues({ ...formValues, [field.key]: text })}
          />
        ))}
        <div class="stack" aria-live="polite">
          {!isSubmitted && <PreviewNotes {...preview} />}
          {outcomes.map((outcome) => (
            <OutcomeNote outcome={outcome} onNavigate={close} />
          ))}
        </div>
        {preview.plans.length > 0 && (
          <div>
            <h3>Command line</h3>
            <Command text={preview.plans.map((plan) => plan.command).join("\n")} />
          </div>
        )}
        {asksForConfirmation && preview.confirmation && (
          <ConfirmationInput
            expected={preview.confirmation}
            value={typedConfirmation}
            onChange={setTypedConfirmation}
          />
        )}
        <footer class="buttons">
          <button type="button" onClick={close}>
            {isSubmitted ? "Close" : "Cancel"}
          </button>
          {!isFinished && (
            <button
              type="submit"
              class={preview.confirmation ? "danger" : "primary"}
              disabled={!isReady || isSubmitted}
            >
              {isSubmitted ? "Working…" : action.title}
            </button>
          )}
        </footer>
      </form>
    </dialog>
  );
}

function focusFirstEmptyInput(dialog: HTMLDialogElement) {
  const inputs = Array.from(dialog.querySelectorAll("input"));
  const firstEmpty = inputs.find((input) => input.value === "");
  firstEmpty?.focus();
}
