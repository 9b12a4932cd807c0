// Transactions for simulated nodes that run no Redis server. A transaction is a list of keys, each
// with the value to write, or without a value if the key is only read.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Node } from '../../src/node/node.ts';
import type { TransactionRunner } from '../../src/protocol/execution.ts';
import { slotOf } from '../../src/ring/slot.ts';

export type Item = readonly [key: string, value?: string];

export interface Transacted {
  readonly kind: 'executed' | 'not-applied' | 'indeterminate';
  /** The values of the keys before the transaction, or `missing`. Empty unless it was executed. */
  readonly seen: readonly string[];
}

/** Lets a node run the transactions of transact(). Pass it as the cluster option `onStart`. */
export async function registerRunner(node: Node): Promise<void> {
  node.transactions.setRunner(runItems);
}

export async function transact(
  node: Node,
  keyspace: KeyspaceNumber,
  items: readonly Item[],
): Promise<Transacted> {
  const slot = slotOf(Buffer.from(items[0]?.[0] ?? ''));
  const transaction = Buffer.from(JSON.stringify(items));
  const outcome = await node.transactions.submit({ keyspace, slot, transaction });
  const seen = outcome.kind === 'executed' ? JSON.parse(outcome.result.toString()) : [];
  return { kind: outcome.kind, seen };
}

const runItems: TransactionRunner = (transaction, execution) => {
  const seen = (JSON.parse(transaction.toString()) as readonly Item[]).map(([name, text]) => {
    const [keyspace, key] = [execution.keyspace.number, Buffer.from(name)];
    const found = execution.get(key);
    if (typeof text === 'string') {
      const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
      execution.write({ keyspace, key, change });
    }
    return found.kind === 'found' ? String(found.values[0]?.value) : found.kind;
  });
  return Buffer.from(JSON.stringify(seen));
};
