import { ActionButton } from "../../actions/ActionButton";
import type { FieldValues } from "../../actions/actionRequest";
import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Card } from "../../components/Card";
import { Loaded } from "../../components/Loaded";
import { Page } from "../../components/Page";
import { formatBytes, formatCount, NO_VALUE } from "../../format";
import type { PageProps } from "../../routes";
import { bytesColumn, countColumn, linkColumn, statusColumn, type Column } from "../../table/columns";
import { Table } from "../../table/Table";
import type { Status } from "../../tone";
import { BucketButtons } from "./BucketAdministration";
import { IDENTITY_SEGMENT, IdentityLink, IdentityPage, PolicyButtons } from "./IdentityPage";
import { ObjectsPage } from "./ObjectsPage";
import { RightsCards } from "./RightsCards";

type Bucket = Api["S3BucketInfo"];
type User = Api["S3User"];

/** Lists the buckets, users and rights, or shows the bucket or the identity that the address names. */
export function S3Page({ path }: PageProps) {
  const [bucket, prefix = "", after = ""] = path;
  if (bucket === IDENTITY_SEGMENT) {
    return <IdentityPage name={path[1] ?? ""} />;
  }
  return bucket ? <ObjectsPage bucket={bucket} prefix={prefix} after={after} /> : <AccountsPage />;
}

function AccountsPage() {
  const query = useQuery("/api/s3");
  return (
    <Page title="S3">
      <Loaded query={query}>
        {(overview) => (
          <>
            <BucketsCard {...overview} />
            <UsersCard {...overview} />
            <RightsCards />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function BucketsCard({ buckets }: Api["S3Overview"]) {
  const columns: Column<Bucket>[] = [
    linkColumn("Bucket", "s3", (bucket) => bucket.name),
    { title: "Owner", value: (bucket) => bucket.owner },
    { title: "Versioning", value: (bucket) => bucket.versioning },
    { title: "Compression", value: (bucket) => (bucket.is_compressed ? "on" : "off") },
    { title: "Quota", value: (bucket) => describeQuota(bucket.quota) },
    countColumn("Objects", (bucket) => bucket.objects),
    bytesColumn("Size", (bucket) => bucket.bytes),
    bytesColumn("Stored", (bucket) => bucket.stored_bytes),
  ];
  if (buckets.some((bucket) => bucket.damage)) {
    columns.push({ title: "Damage", value: (bucket) => bucket.damage ?? "" });
  }

  function renderActions(selected: Bucket[]) {
    const quotaValues = getInitialQuota(selected);
    const eachBucket = selected.map((bucket) => ({ bucket: bucket.name, ...quotaValues }));
    return (
      <>
        <ActionButton id="s3-quota-bucket" values={eachBucket} />
        <BucketButtons names={selected.map((bucket) => bucket.name)} />
      </>
    );
  }

  return (
    <Card title="Buckets">
      <Table
        name="buckets"
        rows={buckets}
        columns={columns}
        actions={renderActions}
        emptyText="There are no buckets yet. Users create them with an S3 client."
      />
    </Card>
  );
}

function UsersCard({ users }: Api["S3Overview"]) {
  const columns: Column<User>[] = [
    { title: "User", value: (user) => user.name, render: (user) => <IdentityLink kind="user" name={user.name} /> },
    { title: "Name", value: (user) => user.display_name },
    { title: "Email address", value: (user) => user.email },
    statusColumn("State", getUserStatus),
    { title: "Quota", value: (user) => describeQuota(user.quota) },
    { title: "Buckets", value: (user) => user.buckets },
  ];

  function renderActions(selected: User[]) {
    const eachUser = selected.map((user) => ({ user: user.name }));
    const quotaValues = getInitialQuota(selected);
    const isAnySuspended = selected.some((user) => user.is_suspended);
    return (
      <>
        <ActionButton id="s3-quota-user" values={eachUser.map((target) => ({ ...target, ...quotaValues }))} />
        <ActionButton id="s3-key-create" values={eachUser} />
        <PolicyButtons identities={selected.map((user) => `user/${user.name}`)} />
        <ActionButton id="s3-group-add-user" values={eachUser} />
        <ActionButton id="s3-group-rm-user" values={eachUser} />
        <ActionButton id={isAnySuspended ? "s3-user-resume" : "s3-user-suspend"} values={eachUser} />
        <ActionButton id="s3-user-rm" values={eachUser} />
      </>
    );
  }

  return (
    <Card title="Users" actions={<ActionButton id="s3-user-create" primary />}>
      <Table name="users" rows={users} columns={columns} actions={renderActions} emptyText="There are no users yet." />
    </Card>
  );
}

function getUserStatus(user: User): Status {
  return user.is_suspended ? { tone: "warn", text: "suspended" } : { tone: "ok", text: "active" };
}

function describeQuota(quota: Api["S3Quota"]): string {
  const limits: string[] = [];
  if (quota.max_bytes !== null) {
    limits.push(formatBytes(quota.max_bytes));
  }
  if (quota.max_objects !== null) {
    limits.push(`${formatCount(quota.max_objects)} objects`);
  }
  return limits.length > 0 ? limits.join(", ") : NO_VALUE;
}

/** The form for a quota replaces both limits, so it starts with the present ones if a single row is selected. */
function getInitialQuota(selected: (Bucket | User)[]): FieldValues {
  if (selected.length !== 1) {
    return {};
  }
  const { max_bytes, max_objects } = selected[0].quota;
  return { "max-size": String(max_bytes ?? ""), "max-objects": String(max_objects ?? "") };
}
