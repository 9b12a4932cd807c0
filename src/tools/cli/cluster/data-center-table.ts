// The table of data centers that `kvorum status` and `kvorum data-center list` print.

import { isFirstProcess } from '../../../base/process-names.ts';
import type { DataCenterStatus } from '../../../cluster/node/status.ts';
import type { StatusPage } from '../../../server/http/admin/status-routes.ts';
import { type Column, textTable } from '../terminal/output.ts';
import { compareNames, UNKNOWN } from './member-table.ts';

export type DataCenterRow = Pick<DataCenterStatus, 'name' | 'nodes' | 'nodesUp'> &
  Partial<DataCenterStatus>;

const COLUMNS: readonly Column<DataCenterRow>[] = [
  { title: 'Data center', text: ({ name }) => name },
  { title: 'Nodes up', align: 'right', text: ({ nodes, nodesUp }) => `${nodesUp} of ${nodes}` },
];

const DETAIL_COLUMNS: readonly Column<DataCenterRow>[] = [
  { title: 'Copies', align: 'right', text: formatCopies },
  { title: 'Voters', align: 'right', text: ({ voters }) => String(voters) },
  {
    title: 'Lag',
    align: 'right',
    text: ({ lagSeconds }) => (lagSeconds === undefined ? UNKNOWN : `${lagSeconds} s`),
  },
  { title: 'Serves', text: ({ serves }) => serves ?? UNKNOWN },
];

/** A cluster with one data center reports only its members. */
export function listDataCenterRows({
  dataCenters,
  members,
}: Pick<StatusPage, 'dataCenters' | 'members'>): readonly DataCenterRow[] {
  if (dataCenters !== undefined) return dataCenters;
  const groups = Map.groupBy(members.filter(isFirstProcess), ({ dataCenter }) => dataCenter);
  const rows = [...groups].map(([name, nodes]) => {
    return { name, nodes: nodes.length, nodesUp: nodes.filter(({ isAlive }) => isAlive).length };
  });
  return rows.sort((a, b) => compareNames(a.name, b.name));
}

export function dataCenterLines(rows: readonly DataCenterRow[]): string[] {
  const hasDetails = rows.every(({ keyspaces }) => keyspaces !== undefined);
  const columns = hasDetails ? [...COLUMNS, ...DETAIL_COLUMNS] : COLUMNS;
  // The loss of a data center that is away has happened, and its condition says what has stopped.
  const losses = rows.flatMap(({ isAway, loss, name }) => {
    if (loss === undefined || isAway) return [];
    return `  the loss of ${name} would stop ${loss.summary ?? 'nothing'}`;
  });
  return [textTable(columns, rows), ...losses];
}

function formatCopies({ keyspaces = [] }: DataCenterRow): string {
  const fewest = Math.min(...keyspaces.map(({ copies }) => copies));
  const most = Math.max(...keyspaces.map(({ copiesMax }) => copiesMax));
  return fewest === most ? String(most) : `${fewest} to ${most}`;
}
