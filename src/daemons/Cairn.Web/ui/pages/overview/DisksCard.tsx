import type { Api } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Card } from "../../components/Card";
import { linkTo } from "../../routes";
import { CrushMap } from "../../topology/CrushMap";
import { buildTree, getOsds, getOsdStatus, type CrushNode } from "../../topology/tree";

const MAX_NAMED_FAULTS = 12;

interface DisksCardProps {
  topology: Api["TopologyRow"][];
}

/** Draws all disks. A fault of one disk is named here even if it does not affect the cluster's health. */
export function DisksCard({ topology }: DisksCardProps) {
  const roots = buildTree(topology);
  const faultyOsds = roots.flatMap(getOsds).filter((osd) => getOsdStatus(osd).tone !== "ok");
  const unnamedCount = faultyOsds.length - MAX_NAMED_FAULTS;
  return (
    <Card title="Disks">
      {faultyOsds.length > 0 && (
        <p class="buttons">
          {faultyOsds.slice(0, MAX_NAMED_FAULTS).map(renderFault)}
          {unnamedCount > 0 && <a href={linkTo("hosts")}>and {unnamedCount} more</a>}
        </p>
      )}
      <CrushMap roots={roots} />
    </Card>
  );
}

function renderFault(osd: CrushNode) {
  const status = getOsdStatus(osd);
  return (
    <a href={linkTo("hosts", osd.host)}>
      <Badge tone={status.tone} text={`${osd.item.name}: ${status.text}`} />
    </a>
  );
}
