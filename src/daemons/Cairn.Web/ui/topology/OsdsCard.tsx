import { ActionButton } from "../actions/ActionButton";
import { Card } from "../components/Card";
import { PercentMeter } from "../components/Meter";
import { formatBytes, formatLatency } from "../format";
import { linkColumn, optionalColumn, statusColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";
import { getOsdStatus, getUsedFraction, type CrushNode } from "./tree";

const COLUMNS: Column<CrushNode>[] = [
  { title: "OSD", value: (osd) => osd.item.name },
  linkColumn("Host", "hosts", (osd) => osd.host),
  statusColumn("State", getOsdStatus),
  { title: "Class", value: (osd) => osd.item.class ?? "" },
  {
    title: "Used",
    value: (osd) => getUsedFraction([osd]),
    render: (osd) => <PercentMeter fraction={getUsedFraction([osd])} label="Used" />,
  },
  optionalColumn("Size", (osd) => osd.usage?.capacity_bytes ?? 0, formatBytes),
  { title: "PGs", value: (osd) => osd.usage?.pgs ?? 0 },
  optionalColumn("Commit", (osd) => osd.commit_latency_ms, formatLatency),
];

interface OsdsCardProps {
  osds: CrushNode[];
}

/** Lists OSDs, and offers the actions on them. */
export function OsdsCard({ osds }: OsdsCardProps) {
  return (
    <Card title="OSDs">
      <Table name="OSDs" rows={osds} columns={COLUMNS} actions={renderActions} emptyText="There are no OSDs yet." />
    </Card>
  );
}

function renderActions(selected: CrushNode[]) {
  const names = selected.map((osd) => osd.item.name);
  const eachOsd = names.map((name) => ({ osd: name }));
  const allOsds = { osds: names.join(" ") };
  return (
    <>
      <ActionButton id="osd-replace" values={eachOsd} />
      <ActionButton id="osd-drain" values={allOsds} />
      <ActionButton id="osd-out" values={allOsds} />
      <ActionButton id="osd-in" values={allOsds} />
      <ActionButton id="osd-retire" values={allOsds} />
    </>
  );
}
