import { ActionButton } from "../actions/ActionButton";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Card } from "../components/Card";
import { Loaded } from "../components/Loaded";
import { PercentMeter } from "../components/Meter";
import { Page } from "../components/Page";
import { formatBytes, formatOsds, formatTime } from "../format";
import { codeColumn, optionalColumn, statusColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";
import type { Status, Tone } from "../tone";

type Operation = Api["OperationInfo"];
type Job = Api["JobInfo"];

const OPERATION_TONES: Record<Operation["state"], Tone> = {
  running: "info",
  stopping: "info",
  completed: "ok",
  canceled: "off",
};

/** Lists the work that takes a long time: the operations of the monitors, and the user's jobs in the console. */
export function OperationsPage() {
  return (
    <Page title="Operations">
      <OperationsCard />
      <JobsCard />
    </Page>
  );
}

function OperationsCard() {
  const query = useQuery("/api/operations");
  const columns: Column<Operation>[] = [
    { title: "ID", value: (operation) => String(operation.id) },
    { title: "Operation", value: (operation) => `${operation.type} ${operation.host || formatOsds(operation.osds)}` },
    statusColumn("State", (operation) => ({ text: operation.state, tone: OPERATION_TONES[operation.state] })),
    { title: "Status", value: describeOperation },
    { title: "By", value: (operation) => operation.owner },
    { title: "Started", value: (operation) => formatTime(operation.started_unix_ms) },
    { title: "Progress", value: (operation) => operation.progress, render: renderProgress },
  ];

  function renderActions(selected: Operation[]) {
    return <ActionButton id="operation-cancel" values={selected.map((operation) => ({ id: String(operation.id) }))} />;
  }

  return (
    <Card title="Run by the monitors">
      <Loaded query={query}>
        {(operations) => (
          <Table
            name="operations"
            rows={operations.toReversed()}
            columns={columns}
            actions={renderActions}
            emptyText="No OSD has been drained, replaced or retired."
          />
        )}
      </Loaded>
    </Card>
  );
}

function describeOperation(operation: Operation): string {
  const awaitsNewDisk = operation.type === "replace" && operation.state === "completed";
  if (awaitsNewDisk) {
    const command = `cairn-bootstrap-osd --id ${operation.osds[0]} --block DISK`;
    return `The disk can be swapped. Then run '${command}' on its host.`;
  }
  return operation.status;
}

function renderProgress(operation: Operation) {
  return <PercentMeter fraction={operation.progress} label="Progress" tone={OPERATION_TONES[operation.state]} />;
}

function JobsCard() {
  const query = useQuery("/api/jobs");
  const columns: Column<Job>[] = [
    codeColumn("Command", (job) => job.command),
    statusColumn("State", getJobStatus),
    { title: "Result", value: (job) => job.message },
    { title: "Started", value: (job) => formatTime(job.started) },
    optionalColumn("Processed", (job) => job.bytes, formatBytes),
  ];
  return (
    <Card title="Run by the console for you">
      <Loaded query={query}>
        {(jobs) => (
          <Table
            name="jobs"
            rows={jobs.toReversed()}
            columns={columns}
            getId={(job) => job.started}
            emptyText="Your restores, backups and scrubs appear here while they run."
          />
        )}
      </Loaded>
    </Card>
  );
}

function getJobStatus(job: Job): Status {
  if (job.is_running) {
    return { tone: "info", text: "running" };
  }
  if (job.has_failed) {
    return { tone: "bad", text: "failed" };
  }
  return { tone: "ok", text: "completed" };
}
