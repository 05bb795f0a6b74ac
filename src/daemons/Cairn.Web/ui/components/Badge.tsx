import type { Status } from "../tone";

/** Shows a state as a colored label. */
export function Badge({ text, tone }: Status) {
  return <span class={`badge ${tone}`}>{text}</span>;
}
