import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { Card } from "../../components/Card";
import { formatAge, formatTime, pluralize } from "../../format";
import { bytesColumn, usedColumn, type Column } from "../../table/columns";
import { Table } from "../../table/Table";

type Snapshot = Api["SnapshotRow"];

const MS_PER_MINUTE = 60_000;

const COLUMNS: Column<Snapshot>[] = [
  { title: "Snapshot", value: (snapshot) => snapshot.label },
  { title: "Taken", value: (snapshot) => formatTime(snapshot.created) },
  { title: "Kept", value: describeRetention },
  { title: "Clones", value: (snapshot) => snapshot.clones },
  bytesColumn("Size", (snapshot) => snapshot.size),
];

interface SnapshotsCardProps {
  volumePath: string;
  volume: Api["VolumeDetail"];
  space?: Api["VolumeSpaceDetail"];
}

/** Lists the snapshots of a volume, the latest first, below their timeline. */
export function SnapshotsCard({ volumePath, volume, space }: SnapshotsCardProps) {
  const usage = space?.snapshots ?? [];
  const usedBytesByLabel = new Map(usage.map((snapshot) => [snapshot.label, snapshot.used_bytes]));
  const columns = [...COLUMNS, usedColumn<Snapshot>((snapshot) => usedBytesByLabel.get(snapshot.label))];

  function renderActions(selected: Snapshot[]) {
    const eachSnapshot = selected.map((snapshot) => ({ snapshot: `${volumePath}@${snapshot.label}` }));
    const isMultiple = selected.length > 1;
    return (
      <>
        {!isMultiple && <ActionButton id="volume-clone" values={eachSnapshot} />}
        {!isMultiple && <ActionButton id="volume-restore" values={eachSnapshot} />}
        <ActionButton id="volume-snapshot-rm" values={eachSnapshot} />
      </>
    );
  }

  const volumeActions = (
    <>
      <ActionButton id="volume-snapshot-schedule" values={{ volume: volumePath, rules: volume.schedule.join(" ") }} />
      <ActionButton id="volume-snapshot-create" values={{ volume: volumePath }} primary />
    </>
  );
  return (
    <Card title="Snapshots" actions={volumeActions}>
      {volume.snapshots.length > 0 && <Timeline {...volume} />}
      <Table
        name="snapshots"
        rows={volume.snapshots.toReversed()}
        columns={columns}
        actions={renderActions}
        emptyText="The volume has no snapshots."
      />
    </Card>
  );
}

function describeRetention(snapshot: Snapshot): string {
  if (snapshot.is_for_backup) {
    return "for the next backup";
  }
  return snapshot.is_scheduled ? "by the schedule" : "until removed";
}

/** Draws a dot for each snapshot, on a line from the creation of the volume to the present. */
function Timeline({ snapshots, created }: Api["VolumeDetail"]) {
  const lineLength = getLogarithmicAge(created) || 1;

  function renderDot(snapshot: Snapshot) {
    const fractionFromRight = Math.min(1, getLogarithmicAge(snapshot.created) / lineLength);
    return (
      <span
        class={`dot ${snapshot.is_scheduled ? "info" : "ok"}`}
        title={`${snapshot.label}, ${formatAge(snapshot.created)}`}
        style={{ right: `${100 * fractionFromRight}%` }}
      />
    );
  }

  const latest = snapshots.at(-1)!;
  const label = `${pluralize(snapshots.length, "snapshot")}, the latest ${formatAge(latest.created)}`;
  return (
    <div class="timeline" role="img" aria-label={label}>
      <div>{snapshots.map(renderDot)}</div>
      <p class="muted">
        <span>Created {formatAge(created)}</span>
        <span>Now</span>
      </p>
    </div>
  );
}

/** A logarithmic scale, on which schedules also keep snapshots, keeps both the hourly and the yearly ones apart. */
function getLogarithmicAge(time: string): number {
  const ageMs = Math.max(0, Date.now() - Date.parse(time));
  return Math.log1p(ageMs / MS_PER_MINUTE);
}
