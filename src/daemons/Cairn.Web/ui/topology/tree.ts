import type { Api } from "../api/types";
import { compareNaturally, sumOf } from "../collections";
import { pluralize } from "../format";
import { getUsageTone, type Status } from "../tone";

/** An item of the CRUSH map. It is either an OSD, or a bucket such as a host or a rack. */
export type CrushNode = Api["TopologyRow"] & {
  children: CrushNode[];
  /** The name of the bucket whose page shows this item: the parent of an OSD, or a bucket itself. */
  host: string;
};

/** Returns whether an item is an OSD. CRUSH gives buckets negative IDs. */
export function isOsd(row: Api["TopologyRow"]): boolean {
  return row.item.id >= 0;
}

/** Builds the trees from the server's rows, which list each item after its parent. It returns their roots. */
export function buildTree(rows: Api["TopologyRow"][]): CrushNode[] {
  const roots: CrushNode[] = [];
  const lastNodeAtDepth: CrushNode[] = [];
  for (const row of rows) {
    const parent: CrushNode | undefined = lastNodeAtDepth[row.item.depth - 1];
    const parentName = parent?.item.name ?? "";
    const node: CrushNode = { ...row, children: [], host: isOsd(row) ? parentName : row.item.name };
    lastNodeAtDepth[row.item.depth] = node;

    const siblings = parent?.children ?? roots;
    siblings.push(node);
  }

  for (const bucket of roots.flatMap(getBuckets)) {
    bucket.children.sort((left, right) => compareNaturally(left.item.name, right.item.name));
  }
  return roots;
}

/** Returns all OSDs of a subtree. */
export function getOsds(node: CrushNode): CrushNode[] {
  return isOsd(node) ? [node] : node.children.flatMap(getOsds);
}

/** Returns the OSDs of several subtrees. An OSD that is in more than one bucket is returned only once. */
export function getDistinctOsds(roots: CrushNode[]): CrushNode[] {
  const osdsById = new Map<number, CrushNode>();
  for (const osd of roots.flatMap(getOsds)) {
    osdsById.set(osd.item.id, osd);
  }
  return [...osdsById.values()];
}

/** Returns all buckets of a subtree, including its root. */
export function getBuckets(node: CrushNode): CrushNode[] {
  return isOsd(node) ? [] : [node, ...node.children.flatMap(getBuckets)];
}

/** Returns the total capacity of OSDs in bytes. */
export function getCapacity(osds: CrushNode[]): number {
  return sumOf(osds, (osd) => osd.usage?.capacity_bytes ?? 0);
}

/** Returns the fraction of the total capacity of OSDs that is used. */
export function getUsedFraction(osds: CrushNode[]): number {
  const usedBytes = sumOf(osds, (osd) => osd.usage?.used_bytes ?? 0);
  return usedBytes / (getCapacity(osds) || 1);
}

/** Returns the most important fact about the state of an OSD. */
export function getOsdStatus(osd: CrushNode): Status {
  const { item, usage } = osd;
  if (item.status === "destroyed") {
    return { tone: "off", text: "awaiting a new disk" };
  }
  if (osd.in_maintenance) {
    return { tone: "info", text: `${item.status}, in maintenance` };
  }
  if (item.status !== "up") {
    return { tone: "bad", text: usage?.in ? "down" : "down and out" };
  }
  if (osd.read_errors > 0) {
    return { tone: "warn", text: pluralize(osd.read_errors, "read error") };
  }
  if (!usage?.in) {
    return { tone: "off", text: "out" };
  }
  if (item.weight === 0) {
    return { tone: "off", text: "drained" };
  }

  const usageTone = getUsageTone(getUsedFraction([osd]));
  if (usage.full || usageTone === "bad") {
    return { tone: "bad", text: "full" };
  }
  if (usageTone === "warn") {
    return { tone: "warn", text: "nearly full" };
  }
  return { tone: "ok", text: "up" };
}
