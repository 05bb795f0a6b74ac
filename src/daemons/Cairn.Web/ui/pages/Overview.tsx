import { useMemo } from "preact/hooks";
import { Act } from "../Action";
import { useQuery, type Api } from "../api";
import { Chart } from "../Chart";
import { ago, bytes, count, duration, link, percent } from "../format";
import { Badge, Card, Guide, Loaded, Meter, Page, type Tone } from "../parts";
import { buildTree, CrushMap, describeDisk, disksOf } from "./Hosts";

const tones = { HEALTH_OK: "ok", HEALTH_WARN: "warn", HEALTH_ERR: "bad" } as const;

export function toneOf({ status, sentence }: Api["Overview"]): Tone {
  const tone = tones[status.health.status];
  return sentence.includes("cannot be") ? "bad" : tone === "ok" && !sentence.includes("healthy") ? "warn" : tone;
}

export function Overview() {
  const [overview, history, topology] = [
    useQuery("/api/overview"),
    useQuery("/api/history"),
    useQuery("/api/topology"),
  ];
  // Thousands of disks are not rendered again for each answer to the other queries.
  const disks = useMemo(() => topology.data && <Disks topology={topology.data} />, [topology.data]);
  return (
    <Page title="Overview">
      <Loaded query={overview}>
        {(data) => (
          <>
            <p class={`verdict ${overview.stale ? "off" : toneOf(data)}`} role="status">
              {overview.stale && "Last known state: "}
              {data.sentence}
            </p>
            {data.causes.length > 0 && (
              <Card>
                {data.causes.map((cause) => (
                  <Cause key={cause.check.code} {...cause} />
                ))}
              </Card>
            )}
            <div class="columns">
              <Capacity data={data.status.data} forecast={history.data?.forecast} />
              <Redundancy status={data.status} />
              <Daemons status={data.status} />
            </div>
          </>
        )}
      </Loaded>
      {history.data && <Charts samples={history.data.samples} />}
      {disks}
    </Page>
  );
}

function Cause({ check, fixes, advice, page }: Api["Cause"]) {
  return (
    <article class="cause">
      <div>
        <h2>
          <Badge tone={check.muted ? "off" : tones[check.severity]}>
            {check.muted ? "Muted" : check.severity === "HEALTH_ERR" ? "Error" : "Warning"}
          </Badge>
          {check.summary}
        </h2>
        {!check.summary.includes(check.detail[0]) && <p class="muted">{check.detail[0]}</p>}
        <details>
          <summary>What to do</summary>
          <Guide text={advice} />
          {check.detail.length > 1 && <pre>{check.detail.join("\n")}</pre>}
          <p class="muted">
            {check.code}
            {check.since_unix_ms > 0 && `, raised ${ago(check.since_unix_ms)}`}
          </p>
        </details>
      </div>
      <div class="buttons">
        {fixes.map((fix, i) => (
          <Act id={fix.action} on={fix.arguments} label={fix.label} primary={i === 0} />
        ))}
        {page && (
          <a class="button" href={link(page)} aria-label={`Show ${check.code}`}>
            Show
          </a>
        )}
        <Act id={check.muted ? "health-unmute" : "health-mute"} on={{ code: check.code }} />
      </div>
    </article>
  );
}

function describeForecast({ days_left, bytes_per_day, basis_seconds }: Api["CapacityForecast"]) {
  if (days_left === null) return `Usage has not grown in the last ${duration(basis_seconds)}.`;
  const left = days_left > 3650 ? "more than 10 years" : `about ${duration(86_400 * days_left)}`;
  return `Full in ${left}, if usage grows by ${bytes(bytes_per_day)} per day as in the last ${duration(basis_seconds)}.`;
}

function Capacity({ data, forecast }: { data: Api["DataSummary"]; forecast?: Api["CapacityForecast"] | null }) {
  const share = data.used_bytes / (data.capacity_bytes || 1);
  return (
    <Card title="Capacity">
      <p class="figure">
        {bytes(data.used_bytes)}{" "}
        <span>
          of {bytes(data.capacity_bytes)} used ({percent(share)})
        </span>
      </p>
      <Meter share={share} label="Raw space used" />
      <p class="muted">{forecast ? describeForecast(forecast) : "The forecast needs five minutes of history."}</p>
    </Card>
  );
}

function Redundancy({ status: { data, recovery, io } }: { status: Api["ClusterStatus"] }) {
  const share = 1 - Math.min(1, (data.objects_degraded + data.objects_misplaced) / (data.object_copies || 1));
  if (!data.pools)
    return (
      <Card title="Data">
        <p class="muted">Data is stored in pools, and there is none yet.</p>
        <p>
          <Act id="pool-create" primary />
        </p>
      </Card>
    );
  return (
    <Card title={recovery ? "Recovery" : "Data"}>
      {recovery ? (
        <p class="figure">
          {recovery.seconds_left === null ? bytes(recovery.bytes_left) : duration(recovery.seconds_left)}{" "}
          <span>remaining</span>
        </p>
      ) : (
        <p class="figure">
          {bytes(data.bytes)} <span>in {count(data.objects)} objects</span>
        </p>
      )}
      {share < 1 && <Meter share={share} tone="info" label="Replicas in place" />}
      <p class="muted">
        {share === 1 ? "All" : `${Math.floor(1000 * share) / 10}% of the`} replicas are in place.
        {recovery &&
          (io.recovered_bytes_per_second > 0
            ? ` Copying ${bytes(recovery.bytes_left)} at ${bytes(io.recovered_bytes_per_second)}/s.`
            : " Nothing is being copied now.")}
      </p>
    </Card>
  );
}

function Daemons({
  status: {
    osds,
    monitors: { monitors, leader },
  },
}: {
  status: Api["ClusterStatus"];
}) {
  return (
    <Card title="Daemons">
      <p class="figure">
        {osds.up}{" "}
        <span>
          of {osds.total} OSDs up, {osds.in} in
        </span>
      </p>
      <p class="buttons">
        {monitors.map(({ name, in_quorum }) => (
          <Badge tone={in_quorum ? "ok" : "bad"}>
            mon.{name}
            {name === leader ? " (leader)" : in_quorum ? "" : " (down)"}
          </Badge>
        ))}
        {osds.flags.map((flag) => (
          <Badge tone="warn">{flag}</Badge>
        ))}
      </p>
    </Card>
  );
}

function Charts({ samples }: { samples: Api["LoadSample"][] }) {
  // An outage is a gap in the lines.
  const points = samples.flatMap((s, i) =>
    i > 0 && s.unix_seconds - samples[i - 1].unix_seconds > 20 ? [undefined, s] : [s],
  );
  const times = points.map((s, i) => s?.unix_seconds ?? points[i + 1]!.unix_seconds - 1);
  const get = (key: keyof Api["LoadSample"]) => points.map((s) => s?.[key] ?? null);
  return (
    <div class="columns">
      <Chart title="IOPS" data={[times, get("read_ops"), get("write_ops")]} format={(v) => `${count(v)}/s`} />
      <Chart
        title="Throughput"
        data={[times, get("read_bytes"), get("write_bytes")]}
        format={(v) => `${bytes(v)}/s`}
        isBinary
      />
      <Chart
        title="Latency"
        data={[times, get("read_ms"), get("write_ms")]}
        format={(v) => `${Number(v.toPrecision(2))} ms`}
      />
    </div>
  );
}

/** A fault of one disk is named here even if it does not affect the cluster's health. */
function Disks({ topology }: { topology: Api["TopologyRow"][] }) {
  const roots = buildTree(topology);
  const faulty = roots.flatMap(disksOf).filter((disk) => describeDisk(disk).tone !== "ok");
  return (
    <Card title="Disks">
      {faulty.length > 0 && (
        <p class="buttons">
          {faulty.slice(0, 12).map((disk) => (
            <a href={link("hosts", disk.host)}>
              <Badge tone={describeDisk(disk).tone}>
                {disk.item.name}: {describeDisk(disk).text}
              </Badge>
            </a>
          ))}
          {faulty.length > 12 && <a href={link("hosts")}>and {faulty.length - 12} more</a>}
        </p>
      )}
      <CrushMap roots={roots} />
    </Card>
  );
}
