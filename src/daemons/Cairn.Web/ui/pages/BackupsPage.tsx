import { ActionButton } from "../actions/ActionButton";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Card } from "../components/Card";
import { Loaded } from "../components/Loaded";
import { Page } from "../components/Page";
import { formatAge } from "../format";
import { linkTo } from "../routes";
import { statusColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";
import type { Status, Tone } from "../tone";

const BUCKET_PREFIX = "s3://";

const STATE_TONES: Record<Api["BackupStatus"]["state"], Tone> = {
  ok: "ok",
  pending: "off",
  late: "warn",
  failed: "bad",
  damaged: "bad",
  unprotected: "warn",
};

/** Shows the latest backup of each volume and bucket, and the policies and targets that produce them. */
export function BackupsPage() {
  const query = useQuery("/api/backups");
  return (
    <Page title="Backups">
      <Loaded query={query}>
        {(overview) => (
          <>
            <VolumesCard {...overview} />
            <PoliciesCard {...overview} />
            <TargetsCard {...overview} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function SourceLink({ name }: { name: string }) {
  const isBucket = name.startsWith(BUCKET_PREFIX);
  const address = isBucket ? linkTo("s3", name.slice(BUCKET_PREFIX.length)) : linkTo("volumes", name);
  return <a href={address}>{name}</a>;
}

function VolumesCard({ status }: Api["BackupOverview"]) {
  const columns: Column<Api["BackupStatus"]>[] = [
    { title: "Source", value: (row) => row.volume, render: (row) => <SourceLink name={row.volume} /> },
    statusColumn("State", getBackupStatus),
    { title: "Policy", value: (row) => row.policy },
    { title: "Target", value: (row) => row.target },
    {
      title: "Last backup",
      value: (row) => row.last_success ?? "",
      render: (row) => (row.last_success ? formatAge(row.last_success) : "never"),
    },
    {
      title: "Verified restore point",
      value: (row) => row.last_verified ?? "",
      render: (row) => (row.last_verified ? formatAge(row.last_verified) : "none"),
    },
  ];

  function renderActions(selected: Api["BackupStatus"][]) {
    return <ActionButton id="backup-create" values={selected.map(({ target, volume }) => ({ target, volume }))} />;
  }

  return (
    <Card title="Volumes and buckets">
      <Table
        name="backed-up volumes"
        rows={status}
        columns={columns}
        getId={(row) => `${row.policy} ${row.target} ${row.volume}`}
        actions={renderActions}
        emptyText="No policy selects a volume or a bucket."
      />
    </Card>
  );
}

function getBackupStatus(row: Api["BackupStatus"]): Status {
  return { tone: STATE_TONES[row.state], text: row.summary };
}

function PoliciesCard({ policies, targets }: Api["BackupOverview"]) {
  const columns: Column<Api["BackupPolicy"]>[] = [
    { title: "Policy", value: (policy) => policy.name },
    { title: "Target", value: (policy) => policy.target },
    { title: "Keeps", value: (policy) => policy.rules.join(" ") },
    { title: "From", value: (policy) => policy.sources.join(" ") },
  ];

  function renderActions(selected: Api["BackupPolicy"][]) {
    return <ActionButton id="backup-policy-rm" values={selected.map((policy) => ({ policy: policy.name }))} />;
  }

  const addButton = <ActionButton id="backup-policy-add" values={{ target: targets[0]?.name }} primary />;
  return (
    <Card title="Policies" actions={addButton}>
      <Table
        name="policies"
        rows={policies}
        columns={columns}
        actions={renderActions}
        emptyText="There are no policies."
      />
    </Card>
  );
}

function TargetsCard({ targets }: Api["BackupOverview"]) {
  const columns: Column<Api["BackupTarget"]>[] = [
    { title: "Target", value: (target) => target.name },
    { title: "Location", value: (target) => (target.pool ? `pool ${target.pool} of ${target.url}` : target.url) },
    { title: "Encrypted", value: (target) => (target.is_encrypted ? "yes" : "no") },
  ];
  return (
    <Card title="Targets">
      <Table name="targets" rows={targets} columns={columns} emptyText="Add a target with 'cairn backup target add'." />
    </Card>
  );
}
