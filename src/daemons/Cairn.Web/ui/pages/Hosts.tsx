import { Act } from "../Action";
import { useQuery, type Api } from "../api";
import { bytes, collator, link, percent, plural, sum } from "../format";
import { Badge, Card, Facts, fullness, Loaded, Page, Usage, type Tone } from "../parts";
import { Table } from "../Table";

type Node = Api["TopologyRow"] & { children: Node[]; host: string };

export function buildTree(rows: Api["TopologyRow"][]) {
  const [roots, ancestors]: Node[][] = [[], []];
  for (const row of rows) {
    const parent = ancestors[row.item.depth - 1];
    const host = row.item.id < 0 ? row.item.name : (parent?.item.name ?? "");
    const node = (ancestors[row.item.depth] = { ...row, children: [], host });
    void (parent?.children ?? roots).push(node);
  }
  for (const node of roots.flatMap(bucketsOf)) node.children.sort((a, b) => collator.compare(a.item.name, b.item.name));
  return roots;
}

export const disksOf = (node: Node): Node[] => (node.item.id >= 0 ? [node] : node.children.flatMap(disksOf));
const bucketsOf = (node: Node): Node[] => (node.item.id >= 0 ? [] : [node, ...node.children.flatMap(bucketsOf)]);
const shareOf = (disks: Node[]) =>
  sum(disks, (d) => d.usage?.used_bytes ?? 0) / (sum(disks, (d) => d.usage?.capacity_bytes ?? 0) || 1);

export function describeDisk(disk: Node): { tone: Tone; text: string } {
  const { item, usage, read_errors, in_maintenance } = disk;
  const tone = usage?.full ? "bad" : fullness(shareOf([disk]));
  return item.status === "destroyed"
    ? { tone: "off", text: "awaiting a new disk" }
    : in_maintenance
      ? { tone: "info", text: `${item.status}, in maintenance` }
      : item.status !== "up"
        ? { tone: "bad", text: usage?.in ? "down" : "down and out" }
        : read_errors > 0
          ? { tone: "warn", text: plural(read_errors, "read error") }
          : !usage?.in || item.weight === 0
            ? { tone: "off", text: usage?.in ? "drained" : "out" }
            : { tone, text: { bad: "full", warn: "nearly full" }[tone as string] ?? "up" };
}

export function CrushMap({ roots }: { roots: Node[] }) {
  return (
    <>
      <div class={`crush ${sum(roots, (root) => disksOf(root).length) > 60 ? "dense" : ""}`}>
        {roots.map((root) => (
          <Item node={root} />
        ))}
      </div>
      <p class="key muted">
        {Object.entries({
          ok: "Up",
          warn: "Nearly full, or read errors",
          bad: "Down or full",
          info: "Maintenance",
          off: "Out",
        }).map(([tone, text]) => (
          <span>
            <span class={`dot ${tone}`} />
            {text}
          </span>
        ))}
        <span>The fill shows the used space.</span>
      </p>
    </>
  );
}

function Item({ node }: { node: Node }) {
  const { id, name, type, status } = node.item;
  if (id >= 0) {
    const [{ tone, text }, share] = [describeDisk(node), percent(shareOf([node]))];
    const label = `${name}: ${text}, ${share} used`;
    // The tables are the way to a disk by keyboard. Here, a large cluster would have a thousand tab stops.
    return (
      <a
        class={`disk ${tone} ${status}`}
        style={{ "--used": share }}
        href={link("hosts", node.host)}
        title={label}
        aria-label={label}
        tabIndex={-1}
      >
        {id}
      </a>
    );
  }
  const disks = disksOf(node);
  const down = disks.filter((disk) => disk.item.status === "down" && !disk.in_maintenance).length;
  const hasFailed = down > 0 && !disks.some((disk) => disk.item.status === "up");
  return (
    <div
      class={`bucket ${hasFailed ? "failed" : ""} ${node.children.every((child) => child.item.id >= 0) ? "leaf" : ""}`}
    >
      <p>
        <a href={link("hosts", name)} title={type}>
          {name}
        </a>
        {down > 0 ? <b>{hasFailed ? "down" : `${down} down`}</b> : <span class="muted">{percent(shareOf(disks))}</span>}
      </p>
      <div>
        {node.children.map((child) => (
          <Item key={child.item.id} node={child} />
        ))}
      </div>
    </div>
  );
}

export function Hosts({ path: [name] }: { path: string[] }) {
  const topology = useQuery("/api/topology");
  const roots = topology.data ? buildTree(topology.data) : [];
  const bucket = roots.flatMap(bucketsOf).find((node) => node.item.name === name);
  const disks = [
    ...new Map((name ? [bucket ?? []].flat() : roots).flatMap(disksOf).map((disk) => [disk.item.id, disk])).values(),
  ];
  const actions = !name ? (
    <>
      <Act id="osd-set" />
      <Act id="osd-balance" />
      <Act id="host-add" primary />
    </>
  ) : (
    bucket && (
      <>
        <Act
          id={disks.some((disk) => disk.in_maintenance) ? "host-maintenance-exit" : "host-maintenance-enter"}
          on={{ host: name }}
          primary
        />
        <Act id="osd-drain" on={{ osds: name }} label="Drain all" />
      </>
    )
  );
  return (
    <Page
      title={name || "Hosts and disks"}
      parent={name ? ["Hosts and disks", link("hosts")] : undefined}
      actions={actions}
    >
      <Loaded query={topology}>
        {() =>
          name && !bucket ? (
            <p class="note">The CRUSH map has no such host.</p>
          ) : (
            <>
              <Card>
                {bucket && (
                  <Facts
                    items={{
                      Type: bucket.item.type,
                      OSDs: `${disks.filter((disk) => disk.item.status === "up").length} of ${disks.length} up`,
                      Capacity: bytes(sum(disks, (disk) => disk.usage?.capacity_bytes ?? 0)),
                      Mode: disks.some((disk) => disk.in_maintenance) && <Badge tone="info">maintenance</Badge>,
                    }}
                  />
                )}
                <CrushMap roots={bucket ? [bucket] : roots} />
              </Card>
              <Card title="OSDs">
                <Osds disks={disks} />
              </Card>
              {bucket?.item.type === "host" && <Devices host={name} />}
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

const Osds = ({ disks }: { disks: Node[] }) => (
  <Table
    name="OSDs"
    rows={disks}
    empty="There are no OSDs yet."
    columns={[
      ["OSD", (d) => d.item.name],
      ["Host", (d) => d.host, (d) => <a href={link("hosts", d.host)}>{d.host}</a>],
      ["State", (d) => describeDisk(d).text, (d) => <Badge tone={describeDisk(d).tone}>{describeDisk(d).text}</Badge>],
      ["Class", (d) => d.item.class ?? ""],
      ["Used", (d) => shareOf([d]), (d) => <Usage share={shareOf([d])} />],
      [
        "Size",
        (d) => d.usage?.capacity_bytes ?? 0,
        (d) => (d.usage?.capacity_bytes ? bytes(d.usage.capacity_bytes) : "–"),
      ],
      ["PGs", (d) => d.usage?.pgs ?? 0],
      [
        "Commit",
        (d) => d.commit_latency_ms,
        (d) => (d.commit_latency_ms ? `${d.commit_latency_ms.toFixed(1)} ms` : "–"),
      ],
    ]}
    actions={(selected) => (
      <>
        <Act id="osd-replace" on={selected.map((d) => ({ osd: d.item.name }))} />
        {["osd-drain", "osd-out", "osd-in", "osd-retire"].map((id) => (
          <Act id={id} on={{ osds: selected.map((d) => d.item.name).join(" ") }} />
        ))}
      </>
    )}
  />
);

const Devices = ({ host }: { host: string }) => (
  <Card title="Devices">
    <Loaded query={useQuery("/api/disks", { host })}>
      {({ disks, problems }) => (
        <>
          {problems.map((problem) => (
            <p class="note">{problem}</p>
          ))}
          <Table
            name="devices"
            rows={disks}
            empty="The host has not reported any devices."
            columns={[
              ["Device", (d) => d.path],
              ["Model", (d) => d.model],
              ["Serial number", (d) => d.serial],
              ["Use", (d) => d.use || "free"],
              ["Size", (d) => d.bytes, (d) => bytes(d.bytes)],
            ]}
          />
        </>
      )}
    </Loaded>
  </Card>
);
