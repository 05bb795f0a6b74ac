import type { ComponentChildren } from "preact";
import type { Api } from "../api/types";
import { Badge } from "../components/Badge";
import { formatBytes, formatCount, formatOperationRate, formatThroughput, formatUsedBytes, NO_VALUE } from "../format";
import { linkTo } from "../routes";
import type { Status } from "../tone";

/** Describes one column of a table. */
export interface Column<Row> {
  title: string;
  /** Returns the value by which the rows are sorted and filtered. A column of numbers is aligned to the right. */
  value: (row: Row) => string | number;
  /** Returns the content of the cell. By default, that is the value. */
  render?: (row: Row) => ComponentChildren;
}

/** Creates a column of sizes. */
export function bytesColumn<Row>(title: string, getBytes: (row: Row) => number): Column<Row> {
  return { title, value: getBytes, render: (row) => formatBytes(getBytes(row)) };
}

/** Creates the column of the space that volumes or snapshots use, which may be unknown. */
export function usedColumn<Row>(getBytes: (row: Row) => number | null | undefined): Column<Row> {
  return { title: "Used", value: (row) => getBytes(row) ?? -1, render: (row) => formatUsedBytes(getBytes(row)) };
}

/** Creates a column of numbers that can be large. */
export function countColumn<Row>(title: string, getCount: (row: Row) => number): Column<Row> {
  return { title, value: getCount, render: (row) => formatCount(getCount(row)) };
}

/** Creates a column of numbers in which zero means that there is no value. */
export function optionalColumn<Row>(
  title: string,
  getValue: (row: Row) => number,
  format: (value: number) => string,
): Column<Row> {
  function render(row: Row) {
    const value = getValue(row);
    return value ? format(value) : NO_VALUE;
  }
  return { title, value: getValue, render };
}

/** Creates a column of text in a monospaced font. */
export function codeColumn<Row>(title: string, getText: (row: Row) => string): Column<Row> {
  return { title, value: getText, render: (row) => <code>{getText(row)}</code> };
}

/** Creates a column of names, each of which links to the page about it. */
export function linkColumn<Row>(title: string, pageName: string, getName: (row: Row) => string): Column<Row> {
  return { title, value: getName, render: (row) => <a href={linkTo(pageName, getName(row))}>{getName(row)}</a> };
}

/** Creates a column of badges. */
export function statusColumn<Row>(title: string, getStatus: (row: Row) => Status): Column<Row> {
  return { title, value: (row) => getStatus(row).text, render: (row) => <Badge {...getStatus(row)} /> };
}

type Load = Pick<Api["LoadRow"], "reads" | "writes">;

/** Creates the columns for the I/O of a pool, a volume or a client. They add up its reads and its writes. */
export function loadColumns<Row>(findLoad: (row: Row) => Load | undefined): Column<Row>[] {
  function getTotal(row: Row, rate: "ops_per_second" | "bytes_per_second"): number {
    const load = findLoad(row);
    return load ? load.reads[rate] + load.writes[rate] : 0;
  }
  return [
    optionalColumn("Operations", (row) => getTotal(row, "ops_per_second"), formatOperationRate),
    optionalColumn("Throughput", (row) => getTotal(row, "bytes_per_second"), formatThroughput),
  ];
}
