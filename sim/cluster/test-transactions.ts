// Transactions for simulated nodes that run no Redis server. A transaction is a list of keys, each
// with the value to write, or without a value if the key is only read. A number in the list
// is a pause in milliseconds, as a large transaction makes between its time slices. A string is a
// key that is only loaded, as a large transaction loads its declared keys first.

import { ok } from 'node:assert/strict';
import { type Host, sleep } from '../../src/base/host/host.ts';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../src/base/maybe-promise.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type {
  Execution,
  SubmittedOutcome,
  TransactionOutcome,
  TransactionRequest,
} from '../../src/dynamo/protocol/execution.ts';
import type { CommandStream } from '../../src/dynamo/protocol/request.ts';
import { WAITING_CLIENT } from '../../src/dynamo/protocol/write-guard.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';

export type Item = readonly [key: string, value?: string] | number | string;

export interface Transacted {
  readonly kind: 'executed' | 'not-applied' | 'indeterminate';
  /** The values of the keys before the transaction, or `missing`. Empty unless it was executed. */
  readonly seen: readonly string[];
}

/** Lets a node run the transactions of transact(). Pass it as the cluster option `onStart`. */
export async function registerRunner(node: Node, _name?: string, host?: Host): Promise<void> {
  node.transactions.setRunner((transaction, execution) => {
    return runItems(JSON.parse(transaction.toString()), { host, execution, seen: [] });
  });
}

export async function submit(
  node: Node,
  request: Omit<TransactionRequest, 'issuer' | 'onOutcome'>,
): Promise<TransactionOutcome> {
  const outcome = await new Promise<SubmittedOutcome>((onOutcome) => {
    node.transactions.submit({ ...request, issuer: WAITING_CLIENT, onOutcome });
  });
  if (outcome.kind === 'failed') throw outcome.error;
  ok(outcome.kind !== 'direct');
  return outcome;
}

export async function transact(
  node: Node,
  keyspace: KeyspaceNumber,
  items: readonly Item[],
  stream?: CommandStream,
): Promise<Transacted> {
  const slot = slotOf(Buffer.from(items.find((item) => typeof item === 'object')?.[0] ?? ''));
  const transaction = Buffer.from(JSON.stringify(items));
  const outcome = await submit(node, { keyspace, slot, transaction, stream });
  const seen = outcome.kind === 'executed' ? JSON.parse(outcome.result.toString()) : [];
  return { kind: outcome.kind, seen };
}

/** Blocks a command on the keys. It reads them after each write, and always declines. */
export function waitForever(node: Node, keyspace: KeyspaceNumber, names: readonly string[]): void {
  const keys = names.map((name) => ({ key: Buffer.from(name), need: '' }));
  const transaction = Buffer.from(JSON.stringify([...names.map((name) => [name]), null]));
  const [slot, timeoutMs] = [slotOf(keys[0]!.key), Number.POSITIVE_INFINITY];
  const request = { keyspace, slot, transaction, keys, timeoutMs };
  node.transactions.wait({ ...request, blockedAtMs: 0, isReadOnly: true });
}

function runItems(
  items: readonly (Item | null)[],
  run: { readonly host: Host | undefined; readonly execution: Execution; readonly seen: string[] },
): MaybePromise<Buffer> {
  const { host, execution, seen } = run;
  for (const [index, item] of items.entries()) {
    if (item === null) {
      execution.decline();
      break;
    }
    if (typeof item === 'number') {
      ok(host, 'a pause needs the host of the node');
      return sleep(host.clock, item).then(() => runItems(items.slice(index + 1), run));
    }
    if (typeof item === 'string') {
      const loading = execution.load([Buffer.from(item)]);
      return thenOrNow(loading, () => runItems(items.slice(index + 1), run));
    }
    const [name, text] = item;
    const [keyspace, key] = [execution.keyspace.number, Buffer.from(name)];
    const found = execution.get(key);
    if (typeof text === 'string') {
      const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
      execution.write({ keyspace, key, change });
    }
    seen.push(found.kind === 'found' ? String(found.values[0]?.value) : found.kind);
  }
  return Buffer.from(JSON.stringify(seen));
}
