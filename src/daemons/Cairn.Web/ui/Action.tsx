import { useEffect, useRef, useState } from "preact/hooks";
import { changes, createStore, send, session, type Api, type Failure } from "./api";
import { link, sentence } from "./format";
import { Command, Guide } from "./parts";

/** The text of each field. A list is separated by spaces, and a flag that is set is "true". */
type Values = Record<string, string>;
type Outcome = { text: string; hasFailed?: boolean; isRunning?: boolean };

const opened = createStore<{ action: Api["ConsoleAction"]; targets: Values[] } | undefined>(undefined);

/** A button that opens the dialog of an action. With several targets, the action runs once for each. */
export function Act(props: { id: string; on?: Values | Values[]; label?: string; primary?: boolean }) {
  const { user, actions } = session.use()!;
  const action = actions.find((action) => action.id === props.id)!;
  return user?.is_read_only ? null : (
    <button
      class={props.primary ? "primary" : ""}
      data-action={props.id}
      onClick={() => opened.set({ action, targets: [props.on ?? {}].flat() })}
    >
      {props.label ?? action.title}
    </button>
  );
}

export function ActionDialog() {
  const current = opened.use();
  return current ? <Dialog {...current} /> : null;
}

function Dialog({ action, targets }: { action: Api["ConsoleAction"]; targets: Values[] }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const isBulk = targets.length > 1;
  const fields = action.fields.filter(
    (field) => !isBulk || targets.every((target) => target[field.key] === targets[0][field.key]),
  );
  const [values, setValues] = useState<Values>(
    Object.fromEntries(fields.map((field) => [field.key, targets[0][field.key] ?? ""])),
  );
  const [answer, setAnswer] = useState<{ to: Values; previews: Api["ActionPreview"][]; error?: Failure }>();
  const [typed, setTyped] = useState("");
  const [outcomes, setOutcomes] = useState<Outcome[]>();
  const isComplete = fields.every((field) => !field.is_required || values[field.key].trim());
  const toArguments = (target: Values) =>
    Object.fromEntries(
      action.fields.map(({ key, kind }) => {
        const text = values[key] ?? target[key] ?? "";
        return [key, kind === "flag" ? text === "true" : kind === "list" ? text.split(" ").filter(Boolean) : text];
      }),
    );

  useEffect(() => {
    dialog.current!.showModal();
    Array.from(dialog.current!.querySelectorAll("input"))
      .find((input) => !input.value)
      ?.focus();
  }, []);
  useEffect(() => void (outcomes && dialog.current!.querySelector<HTMLElement>("footer button")!.focus()), [outcomes]);
  useEffect(() => {
    let isCurrent = true;
    const timer = setTimeout(
      async () => {
        if (!isComplete) return;
        const previews: Api["ActionPreview"][] = [];
        try {
          for (const target of targets)
            previews.push(await send("POST", `/api/actions/${action.id}/preview`, { arguments: toArguments(target) }));
          if (isCurrent) setAnswer({ to: values, previews });
        } catch (error) {
          if (isCurrent) setAnswer({ to: values, previews: [], error: error as Failure });
        }
      },
      answer ? 250 : 0,
    );
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [values]);

  // During an outage, the preview is repeated until the cluster answers.
  const isOutage = answer?.error?.status === 503;
  useEffect(() => {
    const timer = isOutage ? setTimeout(() => setValues((same) => ({ ...same })), 2000) : undefined;
    return () => clearTimeout(timer);
  }, [answer]);

  const previews = (isComplete && answer?.previews) || [];
  const refusal =
    (isComplete && answer?.error?.message) || previews.find((preview) => preview.verdict?.refusal)?.verdict?.refusal;
  const confirm = previews[0]?.confirm && previews.map((preview) => preview.confirm).join(" ");
  const isReady = answer?.to === values && previews.length > 0 && !refusal && (!confirm || typed.trim() === confirm);

  async function run(event: Event) {
    event.preventDefault();
    if (!isReady) return;
    const done: Outcome[] = [];
    setOutcomes([]);
    for (const [i, { confirm, identity }] of previews.entries()) {
      done.push(
        await send<Api["JobInfo"]>("POST", `/api/actions/${action.id}`, {
          arguments: toArguments(targets[i]),
          confirm,
          identity,
        }).then(
          (job) => ({ text: job.message, isRunning: job.is_running, hasFailed: job.has_failed }),
          (error) => ({ text: error.message, hasFailed: true }),
        ),
      );
      setOutcomes([...done]);
    }
    changes.set(changes.get() + 1);
  }

  const close = () => dialog.current!.close();
  return (
    <dialog ref={dialog} aria-labelledby="action-title" onClose={() => opened.set(undefined)}>
      <form onSubmit={run}>
        <h2 id="action-title">
          {action.title}
          {isBulk && ` (${targets.length})`}
        </h2>
        {!outcomes &&
          fields.map((field) => (
            <Field
              key={field.key}
              field={field}
              value={values[field.key]}
              set={(text) => setValues({ ...values, [field.key]: text })}
            />
          ))}
        <div class="stack" aria-live="polite">
          {outcomes ? (
            outcomes.map((outcome) => <Result {...outcome} close={close} />)
          ) : (
            <>
              {refusal ? (
                <p class={`note ${isOutage ? "warn" : "bad"}`}>{sentence(refusal)}</p>
              ) : (
                previews[0]?.verdict && (
                  <p class="note ok">The monitors find this safe now. They check again when you proceed.</p>
                )
              )}
              {previews[0]?.effects.length > 0 && (
                <ul>
                  {[...new Set(previews.flatMap((p) => p.effects))].map((effect) => (
                    <li>
                      <Guide text={effect} />
                    </li>
                  ))}
                </ul>
              )}
            </>
          )}
        </div>
        {previews.length > 0 && (
          <div>
            <h3>Command line</h3>
            <Command text={previews.map((preview) => preview.command).join("\n")} />
          </div>
        )}
        {!outcomes && confirm && !refusal && (
          <label>
            <span>
              To confirm, type <code>{confirm}</code>
            </span>
            <input
              name="confirmation"
              autocomplete="off"
              autocapitalize="off"
              value={typed}
              onInput={(e) => setTyped(e.currentTarget.value)}
            />
          </label>
        )}
        <footer class="buttons">
          <button type="button" onClick={close}>
            {outcomes ? "Close" : "Cancel"}
          </button>
          {outcomes?.length !== targets.length && (
            <button type="submit" class={confirm ? "danger" : "primary"} disabled={!isReady || !!outcomes}>
              {outcomes ? "Working…" : action.title}
            </button>
          )}
        </footer>
      </form>
    </dialog>
  );
}

const Field = ({ field, value, set }: { field: Api["ActionField"]; value: string; set: (text: string) => void }) =>
  field.kind === "flag" ? (
    <label class="flag">
      <input
        type="checkbox"
        name={field.key}
        checked={value === "true"}
        onChange={(e) => set(`${e.currentTarget.checked}`)}
      />
      {field.label}
    </label>
  ) : (
    <label>
      <span>
        {field.label}
        {!field.is_required && <span class="muted"> (optional)</span>}
      </span>
      <input
        name={field.key}
        value={value}
        onInput={(e) => set(e.currentTarget.value)}
        placeholder={field.examples[0] && `such as ${field.examples[0]}`}
        list={`examples-${field.key}`}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
      />
      <datalist id={`examples-${field.key}`}>
        {field.examples.length > 1 && field.examples.map((example) => <option value={example} />)}
      </datalist>
    </label>
  );

/** Any lines after the first are for a shell. */
function Result({ text, hasFailed, isRunning, close }: Outcome & { close: () => void }) {
  const [first, ...rest] = text.split("\n");
  return (
    <>
      <p class={`note result ${hasFailed ? "bad" : "ok"}`}>
        {isRunning ? "It is running, and continues if you close this page" : sentence(first)}
        {(isRunning || /^operation \d+ has started/.test(text)) && (
          <>
            .{" "}
            <a href={link("operations")} onClick={close}>
              Follow its progress
            </a>
          </>
        )}
      </p>
      {rest.length > 0 && <Command text={rest.join("\n")} />}
    </>
  );
}
