import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Badge } from "../../components/Badge";
import { Card } from "../../components/Card";
import { Facts } from "../../components/Facts";
import { Loaded } from "../../components/Loaded";
import { Page } from "../../components/Page";
import {
  formatBytes,
  formatLatency,
  formatOperationRate,
  formatThroughput,
  formatTime,
  formatUsedBytes,
} from "../../format";
import { linkTo } from "../../routes";
import type { Column } from "../../table/columns";
import { Table } from "../../table/Table";
import { SEVERITY_TONES } from "../../tone";
import { SnapshotsCard } from "./SnapshotsCard";
import { VolumeBackups } from "./VolumeBackups";

interface VolumePageProps {
  /** The pool and the name, such as "vms/db". */
  volumePath: string;
}

/** Shows one volume with its users, its snapshots and its backups. */
export function VolumePage({ volumePath }: VolumePageProps) {
  const query = useQuery("/api/volume", { path: volumePath });
  const space = useQuery("/api/volume-space", { path: volumePath }).data;
  const load = useQuery("/api/load").data?.volumes.find((row) => row.name === volumePath);

  const actions = (
    <>
      <ActionButton id="volume-resize" values={{ volume: volumePath }} />
      <ActionButton id="volume-rm" values={{ volume: volumePath }} />
    </>
  );
  return (
    <Page title={volumePath} parent={{ title: "Volumes", href: linkTo("volumes") }} actions={query.data && actions}>
      <Loaded query={query}>
        {(volume) => (
          <>
            <FactsCard volume={volume} load={load} space={space} />
            <UsersCard {...volume} />
            <SnapshotsCard volumePath={volumePath} volume={volume} space={space} />
            <VolumeBackups volumePath={volumePath} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

interface FactsCardProps {
  volume: Api["VolumeDetail"];
  /** Undefined if the volume has no I/O. */
  load?: Api["LoadRow"];
  space?: Api["VolumeSpaceDetail"];
}

function FactsCard({ volume, load, space }: FactsCardProps) {
  const { operations_per_second: operationLimit, bytes_per_second: throughputLimit } = volume.limits;
  const labels = Object.entries(volume.labels).map(([key, value]) => `${key}=${value}`);
  const facts = {
    State: <Badge text={volume.state} tone={SEVERITY_TONES[volume.severity]} />,
    Size: formatBytes(volume.size),
    "Used, with snapshots": formatUsedBytes(space?.used_bytes),
    Created: formatTime(volume.created),
    "Cloned from": volume.parent,
    Reads: describeIo(load?.reads),
    Writes: describeIo(load?.writes),
    "Operation limit": operationLimit > 0 && formatOperationRate(operationLimit),
    "Throughput limit": throughputLimit > 0 && formatThroughput(throughputLimit),
    Schedule: volume.schedule.join(" "),
    Labels: labels.join(", "),
  };
  return (
    <Card>
      <Facts items={facts} />
    </Card>
  );
}

function describeIo(io: Api["IoStats"] | undefined): string {
  if (!io?.ops_per_second) {
    return "idle";
  }
  const rates = `${formatOperationRate(io.ops_per_second)}, ${formatThroughput(io.bytes_per_second)}`;
  return `${rates}, ${formatLatency(io.latency_ms)}`;
}

function UsersCard({ users }: Api["VolumeDetail"]) {
  const columns: Column<Api["VolumeUser"]>[] = [
    { title: "Host", value: (user) => user.host },
    { title: "Client", value: (user) => user.entity },
    { title: "Process", value: (user) => user.process },
    { title: "Since", value: (user) => formatTime(user.since) },
    { title: "Mode", value: describeMode },
  ];
  return (
    <Card title="Open by">
      <Table
        name="users"
        rows={users}
        columns={columns}
        getId={(user) => `${user.host} ${user.process} ${user.since}`}
        emptyText="Nothing has this volume open."
      />
    </Card>
  );
}

function describeMode(user: Api["VolumeUser"]): string {
  if (user.owns_lock) {
    return "writer";
  }
  if (user.is_fenced) {
    return "fenced";
  }
  if (user.is_incoming) {
    return "incoming";
  }
  if (user.is_writable) {
    return "read-write";
  }
  return user.snapshot_id ? "snapshot" : "read-only";
}
