// The order of a table's rows.

/** A table without an order keeps its rows as they came. */
export interface Order {
  column: string;
  direction: "ascending" | "descending";
}

/** Returns the order after a click on a column: its first direction, then the other, then none. */
export function nextOrder(order: Order | null, column: string, first: Order["direction"]): Order | null {
  if (order?.column !== column) return { column, direction: first };
  if (order.direction !== first) return null;
  return { column, direction: first === "ascending" ? "descending" : "ascending" };
}

/** Rows with equal values keep their order in both directions. */
export function sorted<Row>(
  rows: readonly Row[],
  valueOf: (row: Row) => number | string,
  direction: Order["direction"],
): Row[] {
  const sign = direction === "ascending" ? 1 : -1;
  return rows.toSorted((one, other) => {
    const [left, right] = [valueOf(one), valueOf(other)];
    return sign * (Number(left > right) - Number(left < right));
  });
}
