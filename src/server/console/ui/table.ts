// A table that the user can sort. In a narrow space it drops its less important columns.

import { useState } from 'preact/hooks';
import { compareNames, formatCount } from '../text/formatting.ts';
import { action } from './components.ts';
import { button, type Child, div, span, tag, use } from './tags.ts';

export interface Column<Row> {
  /** An empty title is for a column of buttons. */
  readonly title: string;
  readonly cell: (row: Row) => Child;
  /** `number` aligns to the right. `data` is a user's text, which gets the remaining width. */
  readonly kind?: 'number' | 'data' | 'text';
  /** The column is shown only if the table is at least this wide. */
  readonly from?: 'medium' | 'wide';
  readonly sortBy?: (row: Row) => number | string;
}

interface TableProps<Row> {
  readonly columns: readonly (Column<Row> | false)[];
  readonly rows: readonly Row[];
}

const ROWS_PER_STEP = 100;

export function table<Row>(rows: readonly Row[], columns: TableProps<Row>['columns']): Child {
  return use(Table<Row>, { rows, columns });
}

/** Returns a sortable column of numbers, which are counts unless `format` is given. */
export function numberColumn<Row>(
  title: string,
  numberOf: (row: Row) => number | undefined,
  format: (value: number) => Child = formatCount,
): Column<Row> {
  const cell = (row: Row) => {
    const value = numberOf(row);
    return value === undefined ? '–' : format(value);
  };
  return { title, kind: 'number', cell, sortBy: (row) => numberOf(row) ?? -1 };
}

function Table<Row>({ rows, ...props }: TableProps<Row>): Child {
  const columns = props.columns.filter((column) => column !== false);
  const [order, setOrder] = useState({ title: '', sign: 1 });
  const [limit, setLimit] = useState(ROWS_PER_STEP);
  const sortBy = columns.find(({ title }) => title === order.title)?.sortBy;
  const sorted = sortBy
    ? rows.toSorted((x, y) => order.sign * compare(sortBy(x), sortBy(y)))
    : rows;
  const classOf = ({ title, kind, from }: Column<Row>) => {
    return [title === '' ? 'buttons' : kind, from && `from-${from}`].filter(Boolean).join(' ');
  };
  const heads = columns.map((column) => {
    const { title, kind } = column;
    const isSorted = sortBy !== undefined && title === order.title;
    const firstSign = kind === 'number' ? -1 : 1;
    const onClick = () => setOrder({ title, sign: isSorted ? -order.sign : firstSign });
    const direction = order.sign > 0 ? 'ascending' : 'descending';
    return tag('th')(
      { class: classOf(column), scope: 'col', 'aria-sort': isSorted ? direction : undefined },
      column.sortBy
        ? button({ type: 'button', onClick }, title)
        : title || span({ class: 'hidden' }, 'Actions'),
    );
  });
  const body = sorted.slice(0, limit).map((row) => {
    return tag('tr')(
      columns.map((column) => tag('td')({ class: classOf(column) }, column.cell(row))),
    );
  });
  const more = `Show more (${formatCount(rows.length - limit)} left)`;
  return div(
    { class: 'table' },
    tag('table')(tag('thead')(tag('tr')(heads)), tag('tbody')(body)),
    rows.length > limit &&
      div(
        { class: 'more' },
        action(more, () => setLimit(limit + ROWS_PER_STEP)),
      ),
  );
}

function compare(x: number | string, y: number | string): number {
  return typeof x === 'number' ? x - Number(y) : compareNames(x, String(y));
}
