import { ActionButton } from "../actions/ActionButton";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Badge } from "../components/Badge";
import { Card } from "../components/Card";
import { Facts } from "../components/Facts";
import { Loaded } from "../components/Loaded";
import { Page } from "../components/Page";
import { formatBytes } from "../format";
import { linkTo, type PageProps } from "../routes";
import { bytesColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";
import { CrushMap } from "../topology/CrushMap";
import { OsdsCard } from "../topology/OsdsCard";
import { buildTree, getBuckets, getCapacity, getDistinctOsds, type CrushNode } from "../topology/tree";

const TITLE = "Hosts and disks";

/** Shows the entire CRUSH hierarchy, or the host or other bucket that the address names. */
export function HostsPage({ path }: PageProps) {
  const [bucketName] = path;
  return bucketName ? <BucketPage name={bucketName} /> : <AllHostsPage />;
}

function AllHostsPage() {
  const query = useQuery("/api/topology");
  const roots = buildTree(query.data ?? []);
  const actions = (
    <>
      <ActionButton id="osd-set" />
      <ActionButton id="osd-balance" />
      <ActionButton id="host-add" primary />
    </>
  );
  return (
    <Page title={TITLE} actions={actions}>
      <Loaded query={query}>
        {() => (
          <>
            <Card>
              <CrushMap roots={roots} />
            </Card>
            <OsdsCard osds={getDistinctOsds(roots)} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

interface BucketPageProps {
  name: string;
}

function BucketPage({ name }: BucketPageProps) {
  const query = useQuery("/api/topology");
  const buckets = buildTree(query.data ?? []).flatMap(getBuckets);
  const bucket = buckets.find((candidate) => candidate.item.name === name);
  return (
    <Page
      title={name}
      parent={{ title: TITLE, href: linkTo("hosts") }}
      actions={bucket && <BucketActions bucket={bucket} />}
    >
      <Loaded query={query}>
        {() => (bucket ? <BucketDetails bucket={bucket} /> : <p class="note">The CRUSH map has no such host.</p>)}
      </Loaded>
    </Page>
  );
}

interface BucketProps {
  bucket: CrushNode;
}

function BucketActions({ bucket }: BucketProps) {
  const maintenanceAction = isInMaintenance(bucket) ? "host-maintenance-exit" : "host-maintenance-enter";
  return (
    <>
      <ActionButton id={maintenanceAction} values={{ host: bucket.item.name }} primary />
      <ActionButton id="osd-drain" values={{ osds: bucket.item.name }} label="Drain all" />
    </>
  );
}

function BucketDetails({ bucket }: BucketProps) {
  const osds = getDistinctOsds([bucket]);
  const upCount = osds.filter((osd) => osd.item.status === "up").length;
  const facts = {
    Type: bucket.item.type,
    OSDs: `${upCount} of ${osds.length} up`,
    Capacity: formatBytes(getCapacity(osds)),
    Mode: isInMaintenance(bucket) && <Badge tone="info" text="maintenance" />,
  };
  return (
    <>
      <Card>
        <Facts items={facts} />
        <CrushMap roots={[bucket]} />
      </Card>
      <OsdsCard osds={osds} />
      {bucket.item.type === "host" && <DevicesCard bucket={bucket} />}
    </>
  );
}

function isInMaintenance(bucket: CrushNode): boolean {
  return getDistinctOsds([bucket]).some((osd) => osd.in_maintenance);
}

/** Lists all block devices of a host, including those that no OSD uses. */
function DevicesCard({ bucket }: BucketProps) {
  const query = useQuery("/api/disks", { host: bucket.item.name });
  const columns: Column<Api["DiskInfo"]>[] = [
    { title: "Device", value: (disk) => disk.path },
    { title: "Model", value: (disk) => disk.model },
    { title: "Serial number", value: (disk) => disk.serial },
    { title: "Use", value: (disk) => disk.use || "free" },
    bytesColumn("Size", (disk) => disk.bytes),
  ];
  return (
    <Card title="Devices">
      <Loaded query={query}>
        {({ disks, problems }) => (
          <>
            {problems.map((problem) => (
              <p class="note">{problem}</p>
            ))}
            <Table name="devices" rows={disks} columns={columns} emptyText="The host has not reported any devices." />
          </>
        )}
      </Loaded>
    </Card>
  );
}
