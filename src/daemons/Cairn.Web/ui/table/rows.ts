import { compareNaturally, splitWords } from "../collections";
import type { Column } from "./columns";

/** The order that the user has chosen by clicking the title of a column. */
export interface SortOrder {
  columnIndex: number;
  direction: "ascending" | "descending";
}

/** Returns the rows that contain every word of the filter, each in any of their text columns. */
export function filterRows<Row>(rows: Row[], columns: Column<Row>[], filter: string): Row[] {
  function containsWord(row: Row, word: string): boolean {
    return columns.some((column) => {
      const value = column.value(row);
      return typeof value === "string" && value.toLowerCase().includes(word);
    });
  }

  const words = splitWords(filter.toLowerCase());
  return rows.filter((row) => words.every((word) => containsWord(row, word)));
}

/** Returns the rows in the chosen order, or in their original order if none has been chosen. */
export function sortRows<Row>(rows: Row[], columns: Column<Row>[], order: SortOrder | undefined): Row[] {
  if (!order) {
    return rows;
  }
  const column = columns[order.columnIndex];
  const sign = order.direction === "ascending" ? 1 : -1;
  return rows.toSorted((left, right) => sign * compareValues(column.value(left), column.value(right)));
}

function compareValues(left: string | number, right: string | number): number {
  return typeof left === "number" ? left - Number(right) : compareNaturally(left, String(right));
}
