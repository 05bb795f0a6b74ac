import { Act } from "../Action";
import { useQuery, type Api } from "../api";
import { ago, bytes, link, time } from "../format";
import { Badge, Card, Loaded, Page } from "../parts";
import { Table } from "../Table";

const stateOf = (s: Api["BackupStatus"]) =>
  s.error ? `failed: ${s.error}` : s.is_late ? "late" : s.last_success ? "ok" : "pending";

export const Backups = () => (
  <Page title="Backups">
    <Loaded query={useQuery("/api/backups")}>
      {({ targets, policies, status }) => (
        <>
          <Card title="Volumes">
            <Table
              name="backed-up volumes"
              rows={status}
              id={(s) => `${s.policy} ${s.volume}`}
              empty="No policy selects a volume."
              columns={[
                ["Volume", (s) => s.volume, (s) => <a href={link("volumes", s.volume)}>{s.volume}</a>],
                [
                  "State",
                  stateOf,
                  (s) => (
                    <Badge tone={s.error ? "bad" : s.is_late ? "warn" : s.last_success ? "ok" : "off"}>
                      {stateOf(s)}
                    </Badge>
                  ),
                ],
                ["Policy", (s) => s.policy],
                ["Target", (s) => s.target],
                ["Last backup", (s) => s.last_success ?? "", (s) => (s.last_success ? ago(s.last_success) : "never")],
              ]}
              actions={(selected) => (
                <Act id="backup-create" on={selected.map(({ target, volume }) => ({ target, volume }))} />
              )}
            />
          </Card>
          <Card title="Policies" actions={<Act id="backup-policy-add" on={{ target: targets[0]?.name }} primary />}>
            <Table
              name="policies"
              rows={policies}
              empty="There are no policies."
              columns={[
                ["Policy", (p) => p.name],
                ["Target", (p) => p.target],
                ["Keeps", (p) => p.rules.join(" ")],
                ["From", (p) => p.sources.join(" ")],
              ]}
              actions={(selected) => <Act id="backup-policy-rm" on={selected.map((p) => ({ policy: p.name }))} />}
            />
          </Card>
          <Card title="Targets">
            <Table
              name="targets"
              rows={targets}
              empty="Add a target with 'cairn backup target add'."
              columns={[
                ["Target", (t) => t.name],
                ["Location", (t) => (t.pool ? `pool ${t.pool} of ${t.url}` : t.url)],
                ["Encrypted", (t) => (t.is_encrypted ? "yes" : "no")],
              ]}
            />
          </Card>
        </>
      )}
    </Loaded>
  </Page>
);

/** A cluster as a target has a standby copy instead of a list of backups. */
export const VolumeBackups = ({ path }: { path: string }) => (
  <>
    {useQuery("/api/backups")
      .data?.targets.filter((t) => !t.pool)
      .map((t) => (
        <BackupList key={t.name} target={t.name} volume={path} />
      ))}
  </>
);

const BackupList = ({ target, volume }: { target: string; volume: string }) => (
  <Card title={`Backups in ${target}`} actions={<Act id="backup-create" on={{ target, volume }} />}>
    <Loaded query={useQuery("/api/backup-list", { target, volume })}>
      {(backups) => (
        <Table
          name={`backups in ${target}`}
          rows={backups.toReversed()}
          empty="This target has no backup of the volume."
          columns={[
            ["Backup", (b) => b.id, (b) => <code>{b.id}</code>],
            ["Taken", (b) => (b.created ? time(b.created) : "")],
            ["State", (b) => b.state, (b) => <Badge tone={b.state === "complete" ? "ok" : "warn"}>{b.state}</Badge>],
            ["Policy", (b) => b.policy],
            ["Size", (b) => b.size, (b) => bytes(b.size)],
          ]}
          actions={(selected) =>
            selected.length < 2 && <Act id="backup-restore" on={selected.map((b) => ({ target, backup: b.id }))} />
          }
        />
      )}
    </Loaded>
  </Card>
);
