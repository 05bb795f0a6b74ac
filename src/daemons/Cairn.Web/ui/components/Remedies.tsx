import type { Api } from "../api/types";

/** Lists remedies, safest first, with the steps of the first one unfolded. */
export function Remedies({ remedies }: { remedies: Api["HealthRemedy"][] }) {
  if (remedies.length === 0) {
    return null;
  }

  return (
    <ol class="remedies" aria-label="Remedies, safest first">
      {remedies.map((remedy, index) => (
        <li>
          <details open={index === 0}>
            <summary class={remedy.risk === "loses_data" ? "loses-data" : ""}>{remedy.heading}</summary>
            <pre>{remedy.instructions.join("\n")}</pre>
          </details>
        </li>
      ))}
    </ol>
  );
}
