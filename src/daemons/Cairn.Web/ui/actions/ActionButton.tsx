import { session } from "../api/session";
import { useStore } from "../store";
import { openRequest, type FieldValues } from "./actionRequest";

interface ActionButtonProps {
  /** The ID of the action, which is its command with hyphens, such as "osd-replace". */
  id: string;
  /** The values that are already known. With a list, the action runs once for each of its entries. */
  values?: FieldValues | FieldValues[];
  /** By default, the button shows the title of the action. */
  label?: string;
  primary?: boolean;
}

/** A button that opens the dialog of an action. Users who cannot change anything do not see it. */
export function ActionButton({ id, values = {}, label, primary }: ActionButtonProps) {
  const { user, actions } = useStore(session)!;
  if (user?.is_read_only) {
    return null;
  }

  const action = actions.find((candidate) => candidate.id === id)!;
  const targets = Array.isArray(values) ? values : [values];
  return (
    <button class={primary ? "primary" : ""} data-action={id} onClick={() => openRequest.set({ action, targets })}>
      {label ?? action.title}
    </button>
  );
}
