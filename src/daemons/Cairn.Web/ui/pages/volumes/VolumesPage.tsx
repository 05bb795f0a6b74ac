import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Card } from "../../components/Card";
import { Loaded } from "../../components/Loaded";
import { Page } from "../../components/Page";
import { formatTime } from "../../format";
import type { PageProps } from "../../routes";
import { bytesColumn, linkColumn, loadColumns, statusColumn, usedColumn, type Column } from "../../table/columns";
import { Table } from "../../table/Table";
import { SEVERITY_TONES } from "../../tone";
import { VolumePage } from "./VolumePage";

type Volume = Api["VolumeRow"];

/** Lists the volumes and the trash, or shows the volume that the address names. */
export function VolumesPage({ path }: PageProps) {
  const [volumePath] = path;
  if (volumePath) {
    return <VolumePage volumePath={volumePath} />;
  }
  return (
    <Page title="Volumes" actions={<ActionButton id="volume-create" primary />}>
      <VolumesCard />
      <TrashCard />
    </Page>
  );
}

function VolumesCard() {
  const query = useQuery("/api/volumes");
  const loads = useQuery("/api/load").data?.volumes ?? [];
  const loadByPath = new Map(loads.map((load) => [load.name, load]));
  const usage = useQuery("/api/volume-usage").data ?? [];
  const usedBytesByPath = new Map(usage.map((volume) => [volume.path, volume.used_bytes]));

  const columns: Column<Volume>[] = [
    linkColumn("Volume", "volumes", (volume) => volume.path),
    statusColumn("State", (volume) => ({ text: volume.state, tone: SEVERITY_TONES[volume.severity] })),
    { title: "Open on", value: (volume) => volume.open_on.join(", ") },
    bytesColumn("Size", (volume) => volume.size),
    usedColumn((volume) => usedBytesByPath.get(volume.path)),
    ...loadColumns<Volume>((volume) => loadByPath.get(volume.path)),
  ];

  function renderActions(selected: Volume[]) {
    const eachVolume = selected.map((volume) => ({ volume: volume.path }));
    return (
      <>
        <ActionButton id="volume-snapshot-create" values={eachVolume} />
        <ActionButton id="volume-resize" values={eachVolume} />
        <ActionButton id="volume-rm" values={eachVolume} />
      </>
    );
  }

  return (
    <Card>
      <Loaded query={query}>
        {(volumes) => (
          <Table
            name="volumes"
            rows={volumes}
            columns={columns}
            actions={renderActions}
            emptyText="There are no volumes yet."
          />
        )}
      </Loaded>
    </Card>
  );
}

/** Lists the removed volumes that can still be restored. It is hidden if there are none. */
function TrashCard() {
  const trash = useQuery("/api/trash").data ?? [];
  if (trash.length === 0) {
    return null;
  }

  const columns: Column<Api["TrashRow"]>[] = [
    { title: "Volume", value: (volume) => volume.path },
    { title: "Removed", value: (volume) => formatTime(volume.removed) },
    bytesColumn("Size", (volume) => volume.size),
  ];

  function renderActions(selected: Api["TrashRow"][]) {
    return <ActionButton id="volume-trash-restore" values={selected.map((volume) => ({ volume: volume.id }))} />;
  }

  return (
    <Card title="Trash">
      <Table
        name="trash"
        rows={trash}
        columns={columns}
        getId={(volume) => volume.id}
        actions={renderActions}
        emptyText=""
      />
    </Card>
  );
}
