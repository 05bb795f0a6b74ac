import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Card } from "../../components/Card";
import { Meter } from "../../components/Meter";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  formatThroughput,
  SECONDS_PER_DAY,
} from "../../format";

const TEN_YEARS_IN_DAYS = 3650;

interface FigureProps {
  value: string | number;
  caption: string;
}

/** The main number of a card, in large type. */
function Figure({ value, caption }: FigureProps) {
  return (
    <p class="figure">
      {value} <span>{caption}</span>
    </p>
  );
}

interface CapacityCardProps {
  data: Api["DataSummary"];
  forecast?: Api["CapacityForecast"] | null;
}

/** Shows the raw space that is used, and when the cluster will be full. */
export function CapacityCard({ data, forecast }: CapacityCardProps) {
  const usedFraction = data.used_bytes / (data.capacity_bytes || 1);
  const caption = `of ${formatBytes(data.capacity_bytes)} used (${formatPercent(usedFraction)})`;
  return (
    <Card title="Capacity">
      <Figure value={formatBytes(data.used_bytes)} caption={caption} />
      <Meter fraction={usedFraction} label="Raw space used" />
      <p class="muted">{forecast ? describeForecast(forecast) : "The forecast needs five minutes of history."}</p>
    </Card>
  );
}

function describeForecast({ days_left, bytes_per_day, basis_seconds }: Api["CapacityForecast"]): string {
  const basis = formatDuration(basis_seconds);
  if (days_left === null) {
    return `Usage has not grown in the last ${basis}.`;
  }
  const timeLeft =
    days_left > TEN_YEARS_IN_DAYS ? "more than 10 years" : `about ${formatDuration(SECONDS_PER_DAY * days_left)}`;
  return `Full in ${timeLeft}, if usage grows by ${formatBytes(bytes_per_day)} per day as in the last ${basis}.`;
}

/** Shows how much data is stored and whether its replicas are in place, or the progress of a recovery. */
export function DataCard(status: Api["ClusterStatus"]) {
  const { data, recovery } = status;
  if (!data.pools) {
    return (
      <Card title="Data">
        <p class="muted">Data is stored in pools, and there is none yet.</p>
        <p>
          <ActionButton id="pool-create" primary />
        </p>
      </Card>
    );
  }

  const replicasOutOfPlace = data.objects_degraded + data.objects_misplaced;
  const fractionInPlace = 1 - Math.min(1, replicasOutOfPlace / (data.object_copies || 1));
  return (
    <Card title={recovery ? "Recovery" : "Data"}>
      <DataFigure {...status} />
      {fractionInPlace < 1 && <Meter fraction={fractionInPlace} tone="info" label="Replicas in place" />}
      <p class="muted">
        {describeReplicas(fractionInPlace)}
        {describeCopying(status)}
      </p>
    </Card>
  );
}

function DataFigure({ data, recovery }: Api["ClusterStatus"]) {
  if (!recovery) {
    return <Figure value={formatBytes(data.bytes)} caption={`in ${formatCount(data.objects)} objects`} />;
  }
  if (recovery.seconds_left === null) {
    return <Figure value={formatBytes(recovery.bytes_left)} caption="remaining" />;
  }
  return <Figure value={formatDuration(recovery.seconds_left)} caption="remaining" />;
}

function describeReplicas(fractionInPlace: number): string {
  if (fractionInPlace === 1) {
    return "All replicas are in place.";
  }

  // The percentage is rounded down, so that it is never 100 while a replica is missing.
  const percent = Math.floor(1000 * fractionInPlace) / 10;
  return `${percent}% of the replicas are in place.`;
}

/** Returns the sentence that follows the one about the replicas, or nothing if there is no recovery. */
function describeCopying({ recovery, io }: Api["ClusterStatus"]): string {
  if (!recovery) {
    return "";
  }
  if (io.recovered_bytes_per_second > 0) {
    return ` Copying ${formatBytes(recovery.bytes_left)} at ${formatThroughput(io.recovered_bytes_per_second)}.`;
  }
  return " Nothing is being copied now.";
}

/** Shows how many OSDs are up, the state of each monitor, and the cluster flags that are set. */
export function DaemonsCard({ osds, monitors: quorum, services }: Api["ClusterStatus"]) {
  return (
    <Card title="Daemons">
      <Figure value={osds.up} caption={`of ${osds.total} OSDs up, ${osds.in} in`} />
      <p class="buttons">
        {quorum.monitors.map((monitor) => (
          <Badge tone={monitor.in_quorum ? "ok" : "bad"} text={describeMonitor(monitor, quorum)} />
        ))}
        {services.map((service) => (
          <Badge tone={service.down === 0 ? "ok" : "bad"} text={describeService(service)} />
        ))}
        {osds.flags.map((flag) => (
          <Badge tone="warn" text={flag} />
        ))}
      </p>
    </Card>
  );
}

function describeService({ kind, running, down }: Api["ServiceCount"]): string {
  return down === 0 ? `${kind}: ${running} running` : `${kind}: ${running} running, ${down} down`;
}

function describeMonitor(monitor: Api["MonitorStatus"], quorum: Api["QuorumStatus"]): string {
  const name = `mon.${monitor.name}`;
  if (monitor.name === quorum.leader) {
    return `${name} (leader)`;
  }
  return monitor.in_quorum ? name : `${name} (down)`;
}
