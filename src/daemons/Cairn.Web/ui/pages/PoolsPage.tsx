import { ActionButton } from "../actions/ActionButton";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Card } from "../components/Card";
import { Loaded } from "../components/Loaded";
import { PercentMeter } from "../components/Meter";
import { Page } from "../components/Page";
import { formatBytes, pluralize } from "../format";
import { bytesColumn, countColumn, loadColumns, optionalColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";

type PoolRow = Api["PoolRow"];

/** Lists the pools with their usage and their load. */
export function PoolsPage() {
  const load = useQuery("/api/load").data;
  const query = useQuery("/api/pools");

  const columns: Column<PoolRow>[] = [
    { title: "Pool", value: (row) => row.pool.name },
    { title: "Redundancy", value: describeRedundancy },
    {
      title: "Used",
      value: getUsedFraction,
      render: (row) => <PercentMeter fraction={getUsedFraction(row)} label="Used" />,
    },
    bytesColumn("Stored", (row) => row.usage?.bytes ?? 0),
    bytesColumn("Available", (row) => row.usage?.available_bytes ?? 0),
    optionalColumn("Quota", (row) => row.pool.quota_max_bytes, formatBytes),
    countColumn("Objects", (row) => row.usage?.objects ?? 0),
    { title: "PGs", value: (row) => row.pool.pg_num },
    ...loadColumns<PoolRow>((row) => load?.pools.find((poolLoad) => poolLoad.name === row.pool.name)),
  ];

  return (
    <Page title="Pools" actions={<ActionButton id="pool-create" primary />}>
      <Card>
        <Loaded query={query}>
          {(pools) => (
            <Table
              name="pools"
              rows={pools}
              columns={columns}
              actions={renderActions}
              emptyText="There are no pools yet. Create one to store volumes or objects."
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function renderActions(selected: PoolRow[]) {
  const names = selected.map((row) => row.pool.name);
  const eachPool = names.map((name) => ({ pool: name }));
  return (
    <>
      <ActionButton id="pool-set" values={eachPool} />
      <ActionButton id="scrub" values={{ targets: names.join(" ") }} />
      <ActionButton id="pool-rm" values={eachPool} />
    </>
  );
}

function describeRedundancy({ pool }: PoolRow): string {
  if (!pool.data_shards) {
    return pluralize(pool.size, "replica");
  }
  const parityShards = pool.size - pool.data_shards;
  return `erasure ${pool.data_shards}+${parityShards}`;
}

/** A pool is limited by its quota or by the free space, whichever is reached first. */
function getUsedFraction({ pool, usage }: PoolRow): number {
  if (!usage?.bytes) {
    return 0;
  }
  const quota = pool.quota_max_bytes || Infinity;
  const capacity = usage.bytes + usage.available_bytes;
  return usage.bytes / Math.min(quota, capacity);
}
