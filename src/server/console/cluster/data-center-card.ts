// The card that shows each data center. A cluster with one data center has none.

import type { DataCenter, StatusResponse } from '../../api/status.ts';
import { capitalize, formatCount } from '../text/formatting.ts';
import { card, pill } from '../ui/components.ts';
import { numberColumn, table } from '../ui/table.ts';
import { b, type Child } from '../ui/tags.ts';

const UNKNOWN = '–';

export function dataCenterCard({ dataCenters }: StatusResponse): Child {
  if (dataCenters === undefined) return null;
  return card(
    {
      title: 'Data centers',
      note: 'The lag is the age of the oldest write that has not reached a data center.',
    },
    table(dataCenters, [
      { title: 'Name', cell: ({ name }) => b(name) },
      { title: 'Nodes up', cell: nodesPill },
      { title: 'Copies', kind: 'number', from: 'medium', cell: formatCopies },
      { ...numberColumn('Voters', ({ voters }: DataCenter) => voters), from: 'medium' },
      { title: 'Lag', kind: 'number', cell: formatLag },
      { title: 'Serves', kind: 'text', cell: ({ serves }) => capitalize(serves ?? UNKNOWN) },
      { title: 'Its loss would stop', kind: 'text', from: 'medium', cell: formatLoss },
    ]),
  );
}

function nodesPill({ isAway, nodes, nodesUp }: DataCenter): Child {
  const tone = nodesUp === nodes ? 'ok' : 'warning';
  return pill(`${nodesUp} of ${nodes}`, isAway ? 'bad' : tone);
}

function formatCopies({ keyspaces }: DataCenter): string {
  const fewest = Math.min(...keyspaces.map(({ copies }) => copies));
  const most = Math.max(...keyspaces.map(({ copiesMax }) => copiesMax));
  return fewest === most ? String(most) : `${fewest} to ${most}`;
}

function formatLag({ lagSeconds }: DataCenter): string {
  return lagSeconds === undefined ? UNKNOWN : `${formatCount(lagSeconds)} s`;
}

function formatLoss({ loss }: DataCenter): string {
  return capitalize(loss.summary ?? 'nothing');
}
