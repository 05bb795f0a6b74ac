import type { Column } from "./columns";
import type { SortOrder } from "./rows";
import type { Selection } from "./useSelection";

/** Text up to this length is not wrapped. */
const MAX_SHORT_TEXT_LENGTH = 25;

interface GridProps<Row> {
  name: string;
  /** The rows of the current page. There is at least one. */
  rows: Row[];
  columns: Column<Row>[];
  getId: (row: Row) => string;
  /** Undefined if rows cannot be selected. */
  selection?: Selection<Row>;
  order?: SortOrder;
  onSort: (order: SortOrder) => void;
}

/** The column titles and the cells of a `Table`. */
export function Grid<Row>({ name, rows, columns, getId, selection, order, onSort }: GridProps<Row>) {
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={name}>
      <table aria-label={name}>
        <thead>
          <tr>
            {selection && <CheckboxCell label="Select this page" rows={rows} selection={selection} />}
            {columns.map((column, columnIndex) => (
              <TitleCell
                title={column.title}
                isNumeric={typeof column.value(rows[0]) === "number"}
                direction={order?.columnIndex === columnIndex ? order.direction : undefined}
                onSort={(direction) => onSort({ columnIndex, direction })}
              />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={getId(row)}>
              {selection && (
                <CheckboxCell label={`Select ${columns[0].value(row)}`} rows={[row]} selection={selection} />
              )}
              {columns.map((column) => (
                <ValueCell column={column} row={row} />
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface TitleCellProps {
  title: string;
  isNumeric: boolean;
  /** Undefined unless the table is sorted by this column. */
  direction?: SortOrder["direction"];
  onSort: (direction: SortOrder["direction"]) => void;
}

/** The first click sorts text alphabetically, and numbers with the largest first. Each further click reverses that. */
function TitleCell({ title, isNumeric, direction, onSort }: TitleCellProps) {
  const initialDirection = isNumeric ? "descending" : "ascending";
  const reversedDirection = direction === "ascending" ? "descending" : "ascending";
  const nextDirection = direction ? reversedDirection : initialDirection;
  return (
    <th class={isNumeric ? "number" : ""} aria-sort={direction}>
      <button onClick={() => onSort(nextDirection)}>{title}</button>
    </th>
  );
}

interface ValueCellProps<Row> {
  column: Column<Row>;
  row: Row;
}

function ValueCell<Row>({ column, row }: ValueCellProps<Row>) {
  const value = column.value(row);
  return (
    <td class={getCellClass(value)} data-title={column.title}>
      {column.render ? column.render(row) : value}
    </td>
  );
}

function getCellClass(value: string | number): string {
  if (typeof value === "number") {
    return "number";
  }
  return value.length <= MAX_SHORT_TEXT_LENGTH ? "short" : "";
}

interface CheckboxCellProps<Row> {
  label: string;
  /** The rows that the checkbox selects. */
  rows: Row[];
  selection: Selection<Row>;
}

function CheckboxCell<Row>({ label, rows, selection }: CheckboxCellProps<Row>) {
  function setSelected(isSelected: boolean) {
    if (isSelected) {
      selection.add(rows);
    } else {
      selection.remove(rows);
    }
  }

  return (
    <td class="select">
      <input
        type="checkbox"
        aria-label={label}
        checked={rows.every(selection.includes)}
        onChange={(event) => setSelected(event.currentTarget.checked)}
      />
    </td>
  );
}
