import { useEffect, useState } from "preact/hooks";
import { send, type RequestError } from "../api/request";
import type { Api } from "../api/types";
import { buildArguments, isFormComplete, type ActionRequest, type FieldValues } from "./actionRequest";

const TYPING_PAUSE_MS = 250;
const OUTAGE_RETRY_MS = 2000;
const HTTP_SERVICE_UNAVAILABLE = 503;

/** What an action would do to all of its targets. */
export interface Preview {
  /** The server's preview for each target. It is empty until the form is complete, and after an error. */
  plans: Api["ActionPreview"][];
  /** Why the action cannot run, if there is a reason. */
  refusal?: string;
  /** Whether the cluster did not answer, so that the refusal is temporary. */
  isOutage: boolean;
  /** The text that the user must type to run a destructive action. */
  confirmation?: string;
  /** Whether the plans are for the present values of the form, and nothing is refused. */
  isRunnable: boolean;
}

/** The server's answer for one state of the form. */
interface Answer {
  formValues: FieldValues;
  plans: Api["ActionPreview"][];
  error?: RequestError;
}

/** Previews an action whenever the user pauses typing. The last preview stays visible until the next one arrives. */
export function usePreview(request: ActionRequest, formValues: FieldValues): Preview {
  const [answer, setAnswer] = useState<Answer>();
  const [retryCount, setRetryCount] = useState(0);
  const isComplete = isFormComplete(request, formValues);

  useEffect(() => {
    if (!isComplete) {
      return;
    }

    let isObsolete = false;
    async function update() {
      const newAnswer = await fetchAnswer(request, formValues);
      if (!isObsolete) {
        setAnswer(newAnswer);
      }
    }

    const timer = setTimeout(update, answer ? TYPING_PAUSE_MS : 0);
    return () => {
      isObsolete = true;
      clearTimeout(timer);
    };
  }, [formValues, retryCount]);

  // During an outage, the preview is repeated until the cluster answers.
  const isOutage = answer?.error?.status === HTTP_SERVICE_UNAVAILABLE;
  useEffect(() => {
    if (!isOutage) {
      return;
    }
    const timer = setTimeout(() => setRetryCount((count) => count + 1), OUTAGE_RETRY_MS);
    return () => clearTimeout(timer);
  }, [answer]);

  if (!isComplete || !answer) {
    return { plans: [], isOutage, isRunnable: false };
  }

  const plans = answer.plans;
  const refusal = findRefusal(answer);
  const isUpToDate = answer.formValues === formValues;
  return {
    plans,
    refusal,
    isOutage,
    confirmation: getConfirmation(plans),
    isRunnable: isUpToDate && plans.length > 0 && !refusal,
  };
}

async function fetchAnswer({ action, targets }: ActionRequest, formValues: FieldValues): Promise<Answer> {
  try {
    const plans: Api["ActionPreview"][] = [];
    for (const target of targets) {
      const body = { arguments: buildArguments(action, target, formValues) };
      const plan = await send<Api["ActionPreview"]>("POST", `/api/actions/${action.id}/preview`, body);
      plans.push(plan);
    }
    return { formValues, plans };
  } catch (error) {
    return { formValues, plans: [], error: error as RequestError };
  }
}

function findRefusal({ plans, error }: Answer): string | undefined {
  if (error) {
    return error.message;
  }
  for (const plan of plans) {
    if (plan.verdict?.refusal) {
      return plan.verdict.refusal;
    }
  }
  return undefined;
}

/** A destructive action is confirmed with the names of all of its targets. */
function getConfirmation(plans: Api["ActionPreview"][]): string | undefined {
  const isDestructive = Boolean(plans[0]?.confirm);
  return isDestructive ? plans.map((plan) => plan.confirm).join(" ") : undefined;
}
