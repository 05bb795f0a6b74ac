import type { Api } from "../api/types";
import { splitWords } from "../collections";
import { Store } from "../store";

/** The text of each field of an action, by its key. A list is separated by spaces, and a flag that is set is "true". */
export type FieldValues = Record<string, string>;

/** The arguments of one run of an action, as the API expects them. */
export type ActionArguments = Record<string, string | string[] | boolean>;

/** An action that the user wants to run. */
export interface ActionRequest {
  action: Api["ConsoleAction"];
  /** The action runs once for each target, which has the values that are known before the dialog opens. */
  targets: FieldValues[];
}

/** The request whose dialog is open, if there is one. */
export const openRequest = new Store<ActionRequest | undefined>(undefined);

/** Returns the fields that the form shows. A field whose value differs between the targets cannot be edited. */
export function getEditableFields({ action, targets }: ActionRequest): Api["ActionField"][] {
  return action.fields.filter((field) => targets.every((target) => target[field.key] === targets[0][field.key]));
}

/** Returns the values with which the form starts. */
export function getInitialValues(request: ActionRequest): FieldValues {
  const values: FieldValues = {};
  for (const field of getEditableFields(request)) {
    values[field.key] = request.targets[0][field.key] ?? "";
  }
  return values;
}

/** Returns whether every required field of the form has a value. */
export function isFormComplete(request: ActionRequest, formValues: FieldValues): boolean {
  const requiredFields = getEditableFields(request).filter((field) => field.is_required);
  return requiredFields.every((field) => formValues[field.key].trim() !== "");
}

/** Combines the values of the form with those of one target. */
export function buildArguments(
  action: Api["ConsoleAction"],
  target: FieldValues,
  formValues: FieldValues,
): ActionArguments {
  const result: ActionArguments = {};
  for (const field of action.fields) {
    const text = formValues[field.key] ?? target[field.key] ?? "";
    result[field.key] = convertValue(field, text);
  }
  return result;
}

function convertValue(field: Api["ActionField"], text: string) {
  switch (field.kind) {
    case "flag":
      return text === "true";
    case "list":
      return splitWords(text);
    case "text":
      return text;
  }
}
