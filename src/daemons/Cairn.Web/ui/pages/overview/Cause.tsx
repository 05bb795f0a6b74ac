import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Markdown } from "../../components/Markdown";
import { Remedies } from "../../components/Remedies";
import { formatAge } from "../../format";
import { linkTo } from "../../routes";
import { HEALTH_TONES, type Status } from "../../tone";

/** Shows a failed health check, its remedies, the guide's explanation, and the buttons that fix or mute it. */
export function Cause({ check, fixes, advice, page }: Api["Cause"]) {
  const firstDetail = check.detail[0];
  const repeatsSummary = check.summary.includes(firstDetail);
  return (
    <article class="cause">
      <div>
        <h2>
          <Badge {...getCheckStatus(check)} />
          {check.summary}
        </h2>
        {firstDetail && !repeatsSummary && <p class="muted">{firstDetail}</p>}
        <Remedies remedies={check.remedies} />
        <details>
          <summary>More about this check</summary>
          <Markdown text={advice} />
          {check.detail.length > 1 && <pre>{check.detail.join("\n")}</pre>}
          <p class="muted">
            {check.code}
            {check.since_unix_ms > 0 && `, raised ${formatAge(check.since_unix_ms)}`}
          </p>
        </details>
      </div>
      <div class="buttons">
        {fixes.map((fix) => (
          <ActionButton id={fix.action} values={fix.arguments} label={fix.label} primary={fix.is_primary} />
        ))}
        {page && (
          <a class="button" href={linkTo(page)} aria-label={`Show ${check.code}`}>
            Show
          </a>
        )}
        <ActionButton id={check.muted ? "health-unmute" : "health-mute"} values={{ code: check.code }} />
      </div>
    </article>
  );
}

function getCheckStatus(check: Api["FailedHealthCheck"]): Status {
  if (check.muted) {
    return { tone: "off", text: "Muted" };
  }
  return { tone: HEALTH_TONES[check.severity], text: check.severity === "HEALTH_ERR" ? "Error" : "Warning" };
}
