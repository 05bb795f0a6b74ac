import { RequestError, send } from "../api/request";
import type { Api } from "../api/types";
import type { ActionArguments } from "./actionRequest";

/** The result of an action for one target. */
export interface Outcome {
  kind: "completed" | "failed" | "unknown" | "operation-started";
  /** The first line is a message. Any further lines are for a shell. */
  text: string;
}

/** Runs an action for one target. The plan's identity makes the server refuse it if the target has been replaced. */
export async function runAction(
  action: Api["ConsoleAction"],
  actionArguments: ActionArguments,
  plan: Api["ActionPreview"],
): Promise<Outcome> {
  const body = { arguments: actionArguments, confirm: plan.confirm, identity: plan.identity };
  try {
    const result = await send<Api["ActionResult"]>("POST", `/api/actions/${action.id}`, body);
    return { kind: getOutcomeKind(result), text: result.message };
  } catch (error) {
    const wasAnswered = error instanceof RequestError && error.status !== 0;
    if (wasAnswered) {
      return { kind: "failed", text: error.message };
    }
    return { kind: "unknown", text: "the console did not answer, so the outcome is unknown; check the log" };
  }
}

function getOutcomeKind(result: Api["ActionResult"]): Outcome["kind"] {
  if (result.is_outcome_unknown) {
    return "unknown";
  }
  return result.operation ? "operation-started" : "completed";
}
