import { formatPercent } from "../format";
import { getUsageTone, type Tone } from "../tone";

interface MeterProps {
  fraction: number;
  /** What is measured, for screen readers. */
  label: string;
  /** By default, the fraction is taken to be used space, and the tone warns if it is high. */
  tone?: Tone;
}

/** A bar that is filled to a fraction of its width. */
export function Meter({ fraction, label, tone = getUsageTone(fraction) }: MeterProps) {
  return (
    <span class={`meter ${tone}`} role="meter" aria-label={label} aria-valuenow={Math.round(100 * fraction)}>
      <span style={{ width: formatPercent(Math.min(1, fraction)) }} />
    </span>
  );
}

/** A meter that is followed by its percentage, for the cells of tables. */
export function PercentMeter(props: MeterProps) {
  return (
    <span class="usage">
      <Meter {...props} />
      {formatPercent(props.fraction)}
    </span>
  );
}
