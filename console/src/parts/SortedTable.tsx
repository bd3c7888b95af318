import type { ComponentChildren } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";

import { nextOrder, sorted, type Order } from "../model/sorting";
import { number } from "../model/words";

const FIRST_ROWS = 10;

export interface Column<Row> {
  title: string;
  /** What the title leaves unsaid. */
  hint?: string;
  /** An amount is aligned to the right, and sorts the largest first. */
  isAmount?: boolean;
  sortBy: (row: Row) => number | string;
  cell: (row: Row) => ComponentChildren;
}

interface SortedTableProps<Row> {
  /** What the rows are, in the plural. */
  what: string;
  rows: readonly Row[];
  /** The first one names the row. */
  columns: readonly Column<Row>[];
  keyOf: (row: Row, index: number) => string;
  action?: (row: Row) => ComponentChildren;
}

/** A table whose columns sort. It shows only its first rows until all are asked for. */
export function SortedTable<Row>({ what, rows, columns, keyOf, action }: SortedTableProps<Row>) {
  const [order, setOrder] = useState<Order | null>(null);
  const [showsAll, setShowsAll] = useState(false);
  useKeptFocus();
  const sortBy = columns.find(({ title }) => title === order?.column)?.sortBy;
  const all = order === null || sortBy === undefined ? rows : sorted(rows, sortBy, order.direction);
  const [name, ...others] = columns;
  return (
    <>
      <div class="table-box">
        <table class="cards sorted" aria-label={what}>
          <thead>
            <tr>
              {columns.map((column) => (
                <Heading key={column.title} column={column} order={order} onOrder={setOrder} />
              ))}
              {action !== undefined && <td />}
            </tr>
          </thead>
          <tbody>
            {(showsAll ? all : all.slice(0, FIRST_ROWS)).map((row, index) => (
              <tr key={keyOf(row, index)}>
                <th scope="row">{name?.cell(row)}</th>
                {others.map(({ title, isAmount, cell }) => (
                  <td key={title} data-label={title} class={isAmount ? "right" : undefined}>
                    {cell(row)}
                  </td>
                ))}
                {action !== undefined && <td class="actions">{action(row)}</td>}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rows.length > FIRST_ROWS && (
        <p>
          <button type="button" onClick={() => setShowsAll(!showsAll)}>
            {showsAll ? `Show only ${FIRST_ROWS}` : `Show all ${number(rows.length)}`} {what}
          </button>
        </p>
      )}
    </>
  );
}

/** A browser takes the focus from a row that moves. This gives it back. */
function useKeptFocus(): void {
  const focused = document.activeElement;
  useLayoutEffect(() => {
    if (focused instanceof HTMLElement && document.activeElement === document.body)
      focused.focus({ preventScroll: true });
  });
}

interface HeadingProps<Row> {
  column: Column<Row>;
  order: Order | null;
  onOrder: (order: Order | null) => void;
}

function Heading<Row>({ column: { title, hint, isAmount }, order, onOrder }: HeadingProps<Row>) {
  const sort = () => onOrder(nextOrder(order, title, isAmount ? "descending" : "ascending"));
  return (
    <th
      scope="col"
      class={isAmount ? "right" : undefined}
      title={hint}
      aria-sort={order?.column === title ? order.direction : undefined}
    >
      <button type="button" onClick={sort}>
        {title}
      </button>
    </th>
  );
}
