import { ActionButton } from "../actions/ActionButton";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Card } from "../components/Card";
import { Loaded } from "../components/Loaded";
import { PercentMeter } from "../components/Meter";
import { Page } from "../components/Page";
import { Remedies } from "../components/Remedies";
import { formatTime } from "../format";
import { statusColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";
import type { Status, Tone } from "../tone";

type Operation = Api["OperationInfo"];

const OPERATION_TONES: Record<Operation["state"], Tone> = {
  running: "info",
  stopping: "info",
  completed: "ok",
  canceled: "off",
  queued: "info",
  canceling: "info",
  interrupted: "warn",
  failed: "bad",
  aborted: "bad",
};

/** Lists the work that takes a long time. The server omits routine operations that have ended. */
export function OperationsPage() {
  return (
    <Page title="Operations">
      <OperationsCard />
    </Page>
  );
}

function OperationsCard() {
  const query = useQuery("/api/operations");
  const columns: Column<Operation>[] = [
    { title: "ID", value: (operation) => String(operation.id) },
    { title: "Type", value: (operation) => operation.type },
    { title: "Target", value: (operation) => operation.target },
    statusColumn("State", getState),
    { title: "Status", value: describeOperation, render: renderStatus },
    { title: "Owner", value: (operation) => operation.owner },
    { title: "Started", value: (operation) => formatTime(operation.started_unix_ms) },
    { title: "Progress", value: (operation) => operation.progress, render: renderProgress },
  ];

  function renderActions(selected: Operation[]) {
    const values = selected.map((operation) => ({ id: String(operation.id) }));
    return (
      <>
        <ActionButton id="operation-resume" values={values} />
        <ActionButton id="operation-cancel" values={values} />
      </>
    );
  }

  return (
    <Card title="Current and recent">
      <Loaded query={query}>
        {(operations) => (
          <Table
            name="operations"
            rows={operations.toReversed()}
            columns={columns}
            actions={renderActions}
            emptyText="Drains, restores, backups and other long work appear here."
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

function renderStatus(operation: Operation) {
  return (
    <>
      {describeOperation(operation)}
      <Remedies remedies={operation.remedies} />
    </>
  );
}

function renderProgress(operation: Operation) {
  return <PercentMeter fraction={operation.progress} label="Progress" tone={getState(operation).tone} />;
}

function getState(operation: Operation): Status {
  if (operation.is_stalled) {
    return { text: "stalled", tone: "warn" };
  }
  return { text: operation.state, tone: OPERATION_TONES[operation.state] };
}
