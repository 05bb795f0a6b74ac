import { useState } from "preact/hooks";

/** The rows of a table whose checkboxes are checked. */
export interface Selection<Row> {
  includes(row: Row): boolean;
  add(rows: Row[]): void;
  remove(rows: Row[]): void;
}

/** Keeps a selection by the IDs of its rows, because each answer to a query replaces the rows themselves. */
export function useSelection<Row>(getId: (row: Row) => string): Selection<Row> {
  const [selectedIds, setSelectedIds] = useState(new Set<string>());
  return {
    includes(row) {
      return selectedIds.has(getId(row));
    },
    add(rows) {
      setSelectedIds(new Set([...selectedIds, ...rows.map(getId)]));
    },
    remove(rows) {
      const remainingIds = new Set(selectedIds);
      for (const row of rows) {
        remainingIds.delete(getId(row));
      }
      setSelectedIds(remainingIds);
    },
  };
}
