import { formatPercent } from "../format";
import { linkTo } from "../routes";
import type { Status } from "../tone";
import { getOsds, getOsdStatus, getUsedFraction, isOsd, type CrushNode } from "./tree";

/** With more OSDs than this, they are drawn smaller. */
const MAX_LARGE_TILES = 60;

const LEGEND: Status[] = [
  { tone: "ok", text: "Up" },
  { tone: "warn", text: "Nearly full, or read errors" },
  { tone: "bad", text: "Down or full" },
  { tone: "info", text: "Maintenance" },
  { tone: "off", text: "Out" },
];

interface CrushMapProps {
  roots: CrushNode[];
}

/** Draws the CRUSH hierarchy as nested boxes, with a colored tile for each OSD. */
export function CrushMap({ roots }: CrushMapProps) {
  const isDense = roots.flatMap(getOsds).length > MAX_LARGE_TILES;
  return (
    <>
      <div class={`crush ${isDense ? "dense" : ""}`}>
        {roots.map((root) => (
          <CrushItem node={root} />
        ))}
      </div>
      <p class="key muted">
        {LEGEND.map(({ tone, text }) => (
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

interface NodeProps {
  node: CrushNode;
}

function CrushItem({ node }: NodeProps) {
  return isOsd(node) ? <OsdTile node={node} /> : <BucketBox node={node} />;
}

function OsdTile({ node }: NodeProps) {
  const status = getOsdStatus(node);
  const usedPercent = formatPercent(getUsedFraction([node]));
  const label = `${node.item.name}: ${status.text}, ${usedPercent} used`;

  // The tables are the way to a disk by keyboard. Here, a large cluster would have a thousand tab stops.
  return (
    <a
      class={`disk ${status.tone} ${node.item.status}`}
      style={{ "--used": usedPercent }}
      href={linkTo("hosts", node.host)}
      title={label}
      aria-label={label}
      tabIndex={-1}
    >
      {node.item.id}
    </a>
  );
}

/** The heading of a bucket shows how many of its OSDs are down, or its used space if none is. */
function BucketBox({ node }: NodeProps) {
  const osds = getOsds(node);
  const downCount = osds.filter((osd) => osd.item.status === "down" && !osd.in_maintenance).length;
  const isAnyUp = osds.some((osd) => osd.item.status === "up");
  const hasFailed = downCount > 0 && !isAnyUp;
  const downText = hasFailed ? "down" : `${downCount} down`;
  const isLeaf = node.children.every(isOsd);
  return (
    <div class={`bucket ${hasFailed ? "failed" : ""} ${isLeaf ? "leaf" : ""}`}>
      <p>
        <a href={linkTo("hosts", node.item.name)} title={node.item.type}>
          {node.item.name}
        </a>
        {downCount > 0 ? <b>{downText}</b> : <span class="muted">{formatPercent(getUsedFraction(osds))}</span>}
      </p>
      <div>
        {node.children.map((child) => (
          <CrushItem key={child.item.id} node={child} />
        ))}
      </div>
    </div>
  );
}
