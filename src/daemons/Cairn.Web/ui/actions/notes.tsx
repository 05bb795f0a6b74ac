import { Command } from "../components/Command";
import { Markdown } from "../components/Markdown";
import { Remedies } from "../components/Remedies";
import { capitalize } from "../format";
import { linkTo } from "../routes";
import type { Tone } from "../tone";
import type { Outcome } from "./runAction";
import type { Preview } from "./usePreview";

/** Shows whether an action can run, and what its effects would be. */
export function PreviewNotes(preview: Preview) {
  const hasEffects = preview.plans[0]?.effects.length > 0;
  const distinctEffects = [...new Set(preview.plans.flatMap((plan) => plan.effects))];
  return (
    <>
      <VerdictNote {...preview} />
      {hasEffects && (
        <ul>
          {distinctEffects.map((effect) => (
            <li>
              <Markdown text={effect} />
            </li>
          ))}
        </ul>
      )}
    </>
  );
}

function VerdictNote({ plans, refusal, isOutage }: Preview) {
  if (refusal) {
    const refused = plans.find((plan) => plan.verdict?.refusal);
    return (
      <>
        <p class={`note ${isOutage ? "warn" : "bad"}`}>{capitalize(refusal)}</p>
        <Remedies remedies={refused?.verdict?.remedies ?? []} />
      </>
    );
  }
  if (plans[0]?.verdict) {
    return <p class="note ok">The monitors find this safe now. They check again when you proceed.</p>;
  }
  return null;
}

const OUTCOME_TONES: Record<Outcome["kind"], Tone> = {
  completed: "ok",
  "operation-started": "ok",
  unknown: "warn",
  failed: "bad",
};

interface OutcomeNoteProps {
  outcome: Outcome;
  /** Called when the user follows the link to another page. */
  onNavigate: () => void;
}

/** Shows the result of an action for one target. */
export function OutcomeNote({ outcome, onNavigate }: OutcomeNoteProps) {
  const [message, ...shellLines] = outcome.text.split("\n");
  return (
    <>
      <p class={`note result ${OUTCOME_TONES[outcome.kind]}`}>
        {capitalize(message)}
        {outcome.kind === "operation-started" && (
          <>
            .{" "}
            <a href={linkTo("operations")} onClick={onNavigate}>
              Follow its progress
            </a>
          </>
        )}
      </p>
      {shellLines.length > 0 && <Command text={shellLines.join("\n")} />}
    </>
  );
}
