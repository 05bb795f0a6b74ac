import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Card } from "../../components/Card";
import { Loaded } from "../../components/Loaded";
import { formatTime } from "../../format";
import { bytesColumn, codeColumn, statusColumn, type Column } from "../../table/columns";
import { Table } from "../../table/Table";
import { SEVERITY_TONES } from "../../tone";

type Backup = Api["BackupRow"];

const COLUMNS: Column<Backup>[] = [
  codeColumn("Backup", (backup) => backup.id),
  { title: "Taken", value: (backup) => (backup.created ? formatTime(backup.created) : "") },
  statusColumn("State", (backup) => ({ text: backup.state, tone: SEVERITY_TONES[backup.severity] })),
  { title: "Policy", value: (backup) => backup.policy },
  bytesColumn("Size", (backup) => backup.size),
];

interface VolumeBackupsProps {
  volumePath: string;
}

/** Lists the backups of a volume, with one card for each backup target. */
export function VolumeBackups({ volumePath }: VolumeBackupsProps) {
  const allTargets = useQuery("/api/backups").data?.targets ?? [];

  // A target with a pool is another cluster, which has a standby copy instead of a list of backups.
  const targets = allTargets.filter((target) => !target.pool);
  return (
    <>
      {targets.map((target) => (
        <BackupsCard key={target.name} target={target.name} volume={volumePath} />
      ))}
    </>
  );
}

interface BackupsCardProps {
  /** The name of the backup target. */
  target: string;
  volume: string;
}

function BackupsCard({ target, volume }: BackupsCardProps) {
  const query = useQuery("/api/backup-list", { target, volume });

  function renderActions(selected: Backup[]) {
    if (selected.length > 1) {
      return null;
    }
    return <ActionButton id="backup-restore" values={selected.map((backup) => ({ target, backup: backup.id }))} />;
  }

  return (
    <Card title={`Backups in ${target}`} actions={<ActionButton id="backup-create" values={{ target, volume }} />}>
      <Loaded query={query}>
        {(backups) => (
          <Table
            name={`backups in ${target}`}
            rows={backups.toReversed()}
            columns={COLUMNS}
            actions={renderActions}
            emptyText="This target has no backup of the volume."
          />
        )}
      </Loaded>
    </Card>
  );
}
