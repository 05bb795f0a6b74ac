import { send } from "../api/request";
import type { Api } from "../api/types";
import type { ActionArguments } from "./actionRequest";

/** The result of an action for one target. */
export interface Outcome {
  /** A job continues in the console, and an operation in the monitors. */
  kind: "completed" | "failed" | "job-running" | "operation-started";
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
    const job = await send<Api["JobInfo"]>("POST", `/api/actions/${action.id}`, body);
    return { kind: getOutcomeKind(action, job), text: job.message };
  } catch (error) {
    return { kind: "failed", text: (error as Error).message };
  }
}

function getOutcomeKind(action: Api["ConsoleAction"], job: Api["JobInfo"]): Outcome["kind"] {
  if (job.has_failed) {
    return "failed";
  }
  if (job.is_running) {
    return "job-running";
  }
  return action.starts_operation ? "operation-started" : "completed";
}
