import { useEffect, useState } from "preact/hooks";
import { Act } from "../Action";
import { useQuery, type Api } from "../api";
import { bytes, count, plural, time } from "../format";
import { Badge, Card, Loaded, Page, Usage, type Tone } from "../parts";
import { Table, type Column } from "../Table";

type Load = Pick<Api["LoadRow"], "reads" | "writes">;

export function loadColumns<T>(find: (row: T) => Load | undefined): Column<T>[] {
  const total = (key: "ops_per_second" | "bytes_per_second") => (row: T) =>
    (find(row)?.reads[key] ?? 0) + (find(row)?.writes[key] ?? 0);
  const [ops, rate] = [total("ops_per_second"), total("bytes_per_second")];
  return [
    ["Operations", ops, (row) => (ops(row) ? `${count(ops(row))}/s` : "–")],
    ["Throughput", rate, (row) => (rate(row) ? `${bytes(rate(row))}/s` : "–")],
  ];
}

export function Pools() {
  const load = useQuery("/api/load").data;
  const shareOf = ({ pool, usage }: Api["PoolRow"]) =>
    usage?.bytes ? usage.bytes / Math.min(pool.quota_max_bytes || Infinity, usage.bytes + usage.available_bytes) : 0;
  return (
    <Page title="Pools" actions={<Act id="pool-create" primary />}>
      <Card>
        <Loaded query={useQuery("/api/pools")}>
          {(pools) => (
            <Table
              name="pools"
              rows={pools}
              empty="There are no pools yet. Create one to store volumes or objects."
              columns={[
                ["Pool", (p) => p.pool.name],
                [
                  "Redundancy",
                  ({ pool: { size, data_shards: k } }) => (k ? `erasure ${k}+${size - k}` : plural(size, "replica")),
                ],
                ["Used", shareOf, (p) => <Usage share={shareOf(p)} />],
                ["Stored", (p) => p.usage?.bytes ?? 0, (p) => bytes(p.usage?.bytes ?? 0)],
                ["Available", (p) => p.usage?.available_bytes ?? 0, (p) => bytes(p.usage?.available_bytes ?? 0)],
                [
                  "Quota",
                  (p) => p.pool.quota_max_bytes,
                  (p) => (p.pool.quota_max_bytes ? bytes(p.pool.quota_max_bytes) : "–"),
                ],
                ["Objects", (p) => p.usage?.objects ?? 0, (p) => count(p.usage?.objects ?? 0)],
                ["PGs", (p) => p.pool.pg_num],
                ...loadColumns<Api["PoolRow"]>((p) => load?.pools.find((row) => row.name === p.pool.name)),
              ]}
              actions={(selected) => (
                <>
                  <Act id="pool-set" on={selected.map((p) => ({ pool: p.pool.name }))} />
                  <Act id="scrub" on={{ targets: selected.map((p) => p.pool.name).join(" ") }} />
                  <Act id="pool-rm" on={selected.map((p) => ({ pool: p.pool.name }))} />
                </>
              )}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

const toneOfPg = (state: string): Tone =>
  !state.includes("active") || /stale|inconsistent|unfound/.test(state)
    ? "bad"
    : /degraded|undersized/.test(state)
      ? "warn"
      : state.includes("clean")
        ? "ok"
        : "info";

export const Pgs = () => (
  <Page title="Placement groups" actions={<Act id="scrub" />}>
    <Loaded query={useQuery("/api/pgs")}>
      {({ states, pgs }) => (
        <>
          <Card title="States">
            <div class="shares">
              {Object.entries(states).map(([state, n]) => (
                <span class={toneOfPg(state)} style={{ flexGrow: n }} />
              ))}
            </div>
            <p class="buttons">
              {Object.entries(states).map(([state, n]) => (
                <Badge tone={toneOfPg(state)}>
                  {n} {state}
                </Badge>
              ))}
            </p>
          </Card>
          <Card title="Troubled PGs">
            <Table
              name="PGs"
              rows={pgs}
              empty="Every PG is active and clean."
              columns={[
                ["PG", (p) => p.id],
                ["Pool", (p) => p.pool],
                ["State", (p) => p.state, (p) => <Badge tone={toneOfPg(p.state)}>{p.state}</Badge>],
                ["Reason", (p) => p.reason],
                ["OSDs", (p) => p.acting.map((osd) => `osd.${osd}`).join(" ")],
                ["Objects", (p) => p.objects],
              ]}
              actions={(selected) => (
                <Act id="scrub" label="Repair" on={{ targets: selected.map((p) => p.id).join(" "), repair: "true" }} />
              )}
            />
          </Card>
        </>
      )}
    </Loaded>
  </Page>
);

const operationTones = { running: "info", stopping: "info", completed: "ok", canceled: "off" } as const;
const describeOperation = (o: Api["OperationInfo"]) =>
  o.type === "replace" && o.state === "completed"
    ? `The disk can be swapped. Then run 'cairn-bootstrap-osd --id ${o.osds[0]} --block DISK' on its host.`
    : o.status;

export const Operations = () => (
  <Page title="Operations">
    <Card title="Run by the monitors">
      <Loaded query={useQuery("/api/operations")}>
        {(operations) => (
          <Table
            name="operations"
            rows={operations.toReversed()}
            empty="No OSD has been drained, replaced or retired."
            columns={[
              ["ID", (o) => `${o.id}`],
              ["Operation", (o) => `${o.type} ${o.host || o.osds.map((osd) => `osd.${osd}`).join(" ")}`],
              ["State", (o) => o.state, (o) => <Badge tone={operationTones[o.state]}>{o.state}</Badge>],
              ["Status", describeOperation],
              ["By", (o) => o.owner],
              ["Started", (o) => time(o.started_unix_ms)],
              ["Progress", (o) => o.progress, (o) => <Usage share={o.progress} tone={operationTones[o.state]} />],
            ]}
            actions={(selected) => <Act id="operation-cancel" on={selected.map((o) => ({ id: `${o.id}` }))} />}
          />
        )}
      </Loaded>
    </Card>
    <Card title="Run by the console for you">
      <Loaded query={useQuery("/api/jobs")}>
        {(jobs) => (
          <Table
            name="jobs"
            rows={jobs.toReversed()}
            id={(j) => j.started}
            empty="Your restores, backups and scrubs appear here while they run."
            columns={[
              ["Command", (j) => j.command, (j) => <code>{j.command}</code>],
              [
                "State",
                (j) => (j.is_running ? "running" : j.has_failed ? "failed" : "completed"),
                (j) =>
                  j.is_running ? (
                    <Badge tone="info">running</Badge>
                  ) : j.has_failed ? (
                    <Badge tone="bad">failed</Badge>
                  ) : (
                    <Badge tone="ok">completed</Badge>
                  ),
              ],
              ["Result", (j) => j.message],
              ["Started", (j) => time(j.started)],
              ["Processed", (j) => j.bytes, (j) => (j.bytes ? bytes(j.bytes) : "–")],
            ]}
          />
        )}
      </Loaded>
    </Card>
  </Page>
);

const roleOf = ({ mon }: Api["ClientInfo"]) =>
  mon.includes("allow *")
    ? "administrator"
    : [...new Set(Array.from(mon.matchAll(/profile ([\w-]+)/g), (match) => match[1]))].join(", ") || "custom";

export function Clients() {
  const load = useQuery("/api/load").data;
  return (
    <Page title="Clients and roles" actions={<Act id="auth-add" primary />}>
      <Card>
        <Loaded query={useQuery("/api/clients")}>
          {(clients) => (
            <Table
              name="clients"
              rows={clients.filter((c) => c.entity.startsWith("client."))}
              empty="There are no clients."
              columns={[
                ["Client", (c) => c.entity],
                ["Role", roleOf],
                ["Monitor capabilities", (c) => c.mon, (c) => <code>{c.mon}</code>],
                ["OSD capabilities", (c) => c.osd, (c) => <code>{c.osd}</code>],
                ["Certificates", (c) => c.certificates.filter((certificate) => !certificate.revoked).length],
              ]}
              actions={(selected) => (
                <>
                  <Act
                    id="auth-caps"
                    on={selected.map((c) => ({
                      client: c.entity,
                      ...(selected.length === 1 && { mon: c.mon, osd: c.osd }),
                    }))}
                  />
                  <Act id="auth-rm" on={selected.map((c) => ({ client: c.entity }))} />
                </>
              )}
            />
          )}
        </Loaded>
      </Card>
      <Card title="Busiest clients">
        <Table
          name="busy clients"
          rows={load?.clients ?? []}
          id={(c) => `${c.client} ${c.host} ${c.pool}`}
          empty="No client is reading or writing."
          columns={[
            ["Client", (c) => c.client || "others"],
            ["Address", (c) => c.host],
            ["Pool", (c) => c.pool],
            ...loadColumns<Load>((c) => c),
          ]}
        />
      </Card>
    </Page>
  );
}

export const Options = () => (
  <Page title="Options" actions={<Act id="config-set" primary />}>
    <Loaded query={useQuery("/api/options")}>
      {({ central, known }) => (
        <>
          <Card title="Set in the cluster">
            <Table
              name="set options"
              rows={central}
              id={(o) => `${o.who} ${o.name}`}
              empty="The configuration files and the defaults apply."
              columns={[
                ["Option", (o) => o.name, (o) => <code>{o.name}</code>],
                ["Applies to", (o) => o.who],
                ["Value", (o) => o.value],
              ]}
              actions={(selected) => (
                <>
                  <Act id="config-set" label="Change" on={selected.map((o) => ({ who: o.who, option: o.name }))} />
                  <Act id="config-rm" on={selected.map((o) => ({ who: o.who, option: o.name }))} />
                </>
              )}
            />
          </Card>
          <Card title="All options">
            <Table
              name="options"
              rows={known}
              empty=""
              columns={[
                ["Option", (o) => o.name, (o) => <code>{o.name}</code>],
                ["Default", (o) => o.default ?? ""],
                ["Description", (o) => `${o.description}${o.allowed && ` Allowed: ${o.allowed}.`}`],
              ]}
              actions={(selected) => (
                <Act id="config-set" on={selected.map((o) => ({ who: "global", option: o.name }))} />
              )}
            />
          </Card>
        </>
      )}
    </Loaded>
  </Page>
);

function describeRecord({ command, health, osd }: Api["LogRecord"]): [Tone, string, string] {
  return command
    ? ["off", command.entity, `${command.command_line}${command.via && ` (via ${command.via})`}`]
    : osd
      ? [
          ["up", "in"].includes(osd.change) ? "ok" : "warn",
          `osd.${osd.id}`,
          `${osd.change}${osd.host && ` on ${osd.host}`}: ${osd.reason}`,
        ]
      : health?.severity === "HEALTH_OK"
        ? ["ok", health.code, `cleared: ${health.summary}`]
        : [
            health?.severity === "HEALTH_ERR" ? "bad" : "warn",
            health?.code ?? "",
            health?.summary ?? "written by a newer release",
          ];
}

export function Log() {
  const [[typed, setTyped], [text, setText], [type, setType]] = [useState(""), useState(""), useState("")];
  useEffect(() => {
    const timer = setTimeout(() => setText(typed), 250);
    return () => clearTimeout(timer);
  }, [typed]);
  const log = useQuery("/api/log", { text, type });
  return (
    <Page title="Log">
      <Card>
        <Table
          name="log"
          rows={log.data ?? []}
          id={(r) => `${r.number}`}
          empty={log.data ? "Nothing in the log matches." : ""}
          search={
            <div class="buttons">
              <input
                type="search"
                placeholder="Search"
                aria-label="Search the log"
                value={typed}
                onInput={(e) => setTyped(e.currentTarget.value)}
              />
              <select aria-label="Type" value={type} onChange={(e) => setType(e.currentTarget.value)}>
                <option value="">Everything</option>
                <option value="command">Commands</option>
                <option value="health">Health</option>
                <option value="osd">OSDs</option>
              </select>
            </div>
          }
          columns={[
            ["Time", (r) => time(r.unix_ms)],
            [
              "Source",
              (r) => describeRecord(r)[1],
              (r) => <Badge tone={describeRecord(r)[0]}>{describeRecord(r)[1]}</Badge>,
            ],
            ["Event", (r) => describeRecord(r)[2]],
          ]}
        />
        <Loaded query={log}>
          {(records) =>
            records.length === 500 && <p class="muted">These are the latest 500. Search to find older ones.</p>
          }
        </Loaded>
      </Card>
    </Page>
  );
}
