import { Act } from "../Action";
import { useQuery, type Api } from "../api";
import { ago, bytes, count, link, plural, time } from "../format";
import { Badge, Card, Facts, Loaded, Page } from "../parts";
import { Table } from "../Table";
import { VolumeBackups } from "./Backups";
import { loadColumns } from "./Cluster";

const State = ({ text }: { text: string }) => (
  <Badge
    tone={
      text === "ok"
        ? "ok"
        : /damaged|blocked|unavailable/.test(text)
          ? "bad"
          : /interrupted|waiting/.test(text)
            ? "warn"
            : "info"
    }
  >
    {text}
  </Badge>
);

const describeRetention = (s: Api["SnapshotRow"]) =>
  /^cairn-(backup|mirror)-/.test(s.label)
    ? "for the next backup"
    : s.is_scheduled
      ? "by the schedule"
      : "until removed";

export const Volumes = ({ path: [path] }: { path: string[] }) => (path ? <Volume path={path} /> : <VolumeList />);

function VolumeList() {
  const load = new Map(useQuery("/api/load").data?.volumes.map((row) => [row.name, row]));
  const trash = useQuery("/api/trash").data;
  return (
    <Page title="Volumes" actions={<Act id="volume-create" primary />}>
      <Card>
        <Loaded query={useQuery("/api/volumes")}>
          {(volumes) => (
            <Table
              name="volumes"
              rows={volumes}
              empty="There are no volumes yet."
              columns={[
                ["Volume", (v) => v.path, (v) => <a href={link("volumes", v.path)}>{v.path}</a>],
                ["State", (v) => v.state, (v) => <State text={v.state} />],
                ["Open on", (v) => v.open_on.join(", ")],
                ["Size", (v) => v.size, (v) => bytes(v.size)],
                ...loadColumns<Api["VolumeRow"]>((v) => load.get(v.path)),
              ]}
              actions={(selected) =>
                ["volume-snapshot-create", "volume-resize", "volume-rm"].map((id) => (
                  <Act id={id} on={selected.map((v) => ({ volume: v.path }))} />
                ))
              }
            />
          )}
        </Loaded>
      </Card>
      {!!trash?.length && (
        <Card title="Trash">
          <Table
            name="trash"
            rows={trash}
            id={(v) => v.id}
            empty=""
            columns={[
              ["Volume", (v) => v.path],
              ["Removed", (v) => time(v.removed)],
              ["Size", (v) => v.size, (v) => bytes(v.size)],
            ]}
            actions={(selected) => <Act id="volume-trash-restore" on={selected.map((v) => ({ volume: v.id }))} />}
          />
        </Card>
      )}
    </Page>
  );
}

function Volume({ path }: { path: string }) {
  const load = useQuery("/api/load").data?.volumes.find((row) => row.name === path);
  const describe = (io?: Api["IoStats"]) =>
    io?.ops_per_second
      ? `${count(io.ops_per_second)}/s, ${bytes(io.bytes_per_second)}/s, ${io.latency_ms.toFixed(1)} ms`
      : "idle";
  const [query, on] = [useQuery("/api/volume", { path }), { volume: path }];
  return (
    <Page
      title={path}
      parent={["Volumes", link("volumes")]}
      actions={
        query.data && (
          <>
            <Act id="volume-resize" on={on} />
            <Act id="volume-rm" on={on} />
          </>
        )
      }
    >
      <Loaded query={query}>
        {(volume) => (
          <>
            <Card>
              <Facts
                items={{
                  State: <State text={volume.state} />,
                  Size: bytes(volume.size),
                  Created: time(volume.created),
                  "Cloned from": volume.parent,
                  Reads: describe(load?.reads),
                  Writes: describe(load?.writes),
                  "Operation limit":
                    volume.limits.operations_per_second > 0 && `${count(volume.limits.operations_per_second)}/s`,
                  "Throughput limit":
                    volume.limits.bytes_per_second > 0 && `${bytes(volume.limits.bytes_per_second)}/s`,
                  Schedule: volume.schedule.join(" "),
                  Labels: Object.entries(volume.labels)
                    .map((label) => label.join("="))
                    .join(", "),
                }}
              />
            </Card>
            <Card title="Open by">
              <Table
                name="users"
                rows={volume.users}
                id={(u) => `${u.host} ${u.process} ${u.since}`}
                empty="Nothing has this volume open."
                columns={[
                  ["Host", (u) => u.host],
                  ["Client", (u) => u.entity],
                  ["Process", (u) => u.process],
                  ["Since", (u) => time(u.since)],
                  [
                    "Mode",
                    (u) =>
                      u.owns_lock ? "writer" : u.is_writable ? "read-write" : u.snapshot_id ? "snapshot" : "read-only",
                  ],
                ]}
              />
            </Card>
            <Card
              title="Snapshots"
              actions={
                <>
                  <Act id="volume-snapshot-schedule" on={{ ...on, rules: volume.schedule.join(" ") }} />
                  <Act id="volume-snapshot-create" on={on} primary />
                </>
              }
            >
              {volume.snapshots.length > 0 && <Timeline volume={volume} />}
              <Table
                name="snapshots"
                rows={volume.snapshots.toReversed()}
                empty="The volume has no snapshots."
                columns={[
                  ["Snapshot", (s) => s.label],
                  ["Taken", (s) => time(s.created)],
                  ["Kept", describeRetention],
                  ["Clones", (s) => s.clones],
                  ["Size", (s) => s.size, (s) => bytes(s.size)],
                ]}
                actions={(selected) => {
                  const targets = selected.map((s) => ({ snapshot: `${path}@${s.label}` }));
                  return (
                    <>
                      {selected.length < 2 && (
                        <>
                          <Act id="volume-clone" on={targets} />
                          <Act id="volume-restore" on={targets} />
                        </>
                      )}
                      <Act id="volume-snapshot-rm" on={targets} />
                    </>
                  );
                }}
              />
            </Card>
            <VolumeBackups path={path} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

/** Ages are on a logarithmic scale, as schedules keep them, so that hourly and yearly snapshots can be distinguished. */
function Timeline({ volume }: { volume: Api["VolumeDetail"] }) {
  const age = (created: string) => Math.log1p(Math.max(0, Date.now() - Date.parse(created)) / 60_000);
  return (
    <div
      class="timeline"
      role="img"
      aria-label={`${plural(volume.snapshots.length, "snapshot")}, the latest ${ago(volume.snapshots.at(-1)!.created)}`}
    >
      <div>
        {volume.snapshots.map((s) => (
          <span
            class={`dot ${s.is_scheduled ? "info" : "ok"}`}
            title={`${s.label}, ${ago(s.created)}`}
            style={{ right: `${100 * Math.min(1, age(s.created) / (age(volume.created) || 1))}%` }}
          />
        ))}
      </div>
      <p class="muted">
        <span>Created {ago(volume.created)}</span>
        <span>Now</span>
      </p>
    </div>
  );
}
