// Shows which node stores which write of a key: one column per node, one row per write.

import type { ExplanationResponse } from '../../api/keys.ts';
import { explainKey } from '../api/key-access.ts';
import { ringAddress } from '../shell/addresses.ts';
import { useUser } from '../shell/contexts.ts';
import { formatCount, formatList } from '../text/formatting.ts';
import { card, pill, renderAgo, whenLoaded } from '../ui/components.ts';
import { useLoaded } from '../ui/hooks.ts';
import { type Column, table } from '../ui/table.ts';
import { a, type Child, p, small } from '../ui/tags.ts';

type ReplicaState = ExplanationResponse['replicas'][number];
type Write = ExplanationResponse['writes'][number];

const OUTCOMES = {
  answered: 'Current',
  deleted: 'Deleted the key',
  expired: 'Expired',
  replaced: 'Replaced',
  older: 'Lost to a newer write',
  merged: 'Merged with a newer write',
} as const;

const ENTRY_OUTCOMES = {
  shown: 'Current',
  added: 'Added',
  older: 'Lost to a newer write',
  hidden: 'Hidden by another type or an expiry',
} as const;

/** Concurrent writes often differ only in their milliseconds. */
const TIME_FORMAT = {
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  fractionalSecondDigits: 3,
} as const;

interface ReplicasProps {
  readonly keyspace: string;
  readonly keyCode: string;
  readonly version: unknown;
}

/** Loads on its own, because it waits for unresponsive nodes and must not delay the value. */
export function Replicas({ keyspace, keyCode, version }: ReplicasProps): Child {
  const loaded = useLoaded(() => explainKey(keyspace, keyCode), [version]);
  const { data } = loaded;
  const hints = data?.hintsFor.length ? ` Hints are pending for ${formatList(data.hintsFor)}.` : '';
  const deciders = data?.transaction && formatList(data.transaction.decidedBy);
  const lock = deciders ? ` An open transaction has locked the key; ${deciders} decide it.` : '';
  return card(
    {
      title: 'Replicas',
      note: data && `Slot ${formatCount(data.slot)}. ${describeAgreement(data)}${hints}${lock}`,
      actions:
        useUser().may('info') && a({ href: ringAddress(keyspace, keyCode) }, 'Show on the ring'),
    },
    whenLoaded(loaded, (explanation) => [renderWrites(explanation), renderEntries(explanation)]),
  );
}

/** Shows the entries of an active-active key whose element has several, or that do not count. */
function renderEntries({ merge }: ExplanationResponse): Child {
  const groups = Map.groupBy(merge?.entries ?? [], ({ element }) => element);
  const concurrent = [...groups.values()]
    .filter((group) => group.length > 1 || group[0]?.fate === 'hidden')
    .flat();
  if (concurrent.length === 0) return null;
  return table(concurrent, [
    { title: 'Element', cell: ({ element, type }) => (type === 'string' ? 'The value' : element) },
    { title: 'Concurrent change', cell: ({ amount }) => (amount ? `Add ${amount}` : 'Write') },
    { title: 'Written', from: 'medium', cell: describeWrite },
    { title: 'State', cell: ({ fate }) => ENTRY_OUTCOMES[fate] },
  ]);
}

function describeWrite({ dot, writtenMs }: Pick<Write, 'dot' | 'writtenMs'>): Child {
  // A write of the replicated log has `#log` instead of the name of a node.
  const [node = ''] = dot.split('/');
  const time = new Date(writtenMs).toLocaleTimeString('en-GB', TIME_FORMAT);
  const source = node.startsWith('#') ? '' : ` via ${node}`;
  return [renderAgo(writtenMs), small({ class: 'line', title: dot }, time + source)];
}

function renderWrites({ replicas, standIns, writes }: ExplanationResponse): Child {
  if (writes.length === 0) return p('No node stores any version of this key.');
  const nodes = [...replicas, ...standIns].map((replica): Column<Write> => {
    return { title: replica.node, cell: (write) => renderMark(replica, write) };
  });
  return table(writes, [
    { title: 'Write', cell: describeWrite },
    ...nodes,
    { title: 'State', from: 'medium', cell: ({ fate }) => OUTCOMES[fate] },
  ]);
}

function renderMark({ node, state }: ReplicaState, { nodes }: Write): Child {
  if (state === 'silent') return pill('No response', 'warning');
  if (state === 'refuses') return pill('Refuses', 'warning');
  return nodes.includes(node) ? pill('Stored', 'ok') : pill('Missing');
}

/** Describes whether the replicas that responded agree. */
function describeAgreement({ replicas, writes, isAgreed }: ExplanationResponse): string {
  if (isAgreed) return 'All replicas agree.';
  const [silent, answered] = [true, false].map((wanted) => {
    return replicas
      .filter(({ state }) => (state === 'silent' || state === 'refuses') === wanted)
      .map(({ node }) => node);
  }) as [string[], string[]];
  const isSame = writes.every(({ nodes }) => {
    const replicaNodes = answered.filter((node) => nodes.includes(node));
    return replicaNodes.length === 0 || replicaNodes.length === answered.length;
  });
  if (!isSame || silent.length === 0) return 'The replicas do not agree yet.';
  const others = answered.length > 1 ? ' The other replicas agree.' : '';
  return `No response from ${formatList(silent)}.${others}`;
}
