// Listings and flushes that run inside a transaction: for a script, or between the commands of an
// EXEC. The store does not have the transaction's writes yet, so what it lists is corrected for the
// keys that the transaction may have changed.
//
// A flush deletes the keys one by one in the write set, so it commits or aborts with the other
// commands. It runs on the leader beside the batches, where each key that it uses is locked until
// the commit. It lists the keys again until no new key appears: whatever other clients have logged
// by then precedes the transaction, and whatever they log later uses none of its keys. A
// script or SORT may lock further keys after the flush, so the listing is then repeated at the end.

import type { ErrorCode } from '../../base/errors.ts';
import { inBatches, TimeSlices } from '../../base/host/time-slices.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { databaseAt } from '../../dynamo/protocol/keyspace.ts';
import type { KeyPage, KeyPosition } from '../../dynamo/protocol/request.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import { NO_RANGES } from '../../parts/datatypes/strings/excerpt.ts';
import type { Transaction } from '../commands/call.ts';
import { readFailedReply, replyOf } from '../commands/replies/error-replies.ts';
import { OK, type Refused, type Reply } from '../commands/replies/reply.ts';
import { declaredKeys } from '../commands/run-commands.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import { ChangedKeys } from './changed-keys.ts';

type TransactionCall = ClientCall & { readonly transaction: Transaction };

/** The deletes form one log entry, and this many take several seconds. */
const FLUSHED_KEYS_MAX = 50_000;
/** A flush gives up if this many listings in a row have found new keys. */
const LISTINGS_MAX = 5;
const PAGE_KEYS = 1_000;
/** Every flush locks this key, so that two flushes of an empty keyspace have an order too. */
const FLUSH_LOCK = Buffer.alloc(0);
const START: KeyPosition = { slot: 0 as Slot };
const LAST_PAGE: KeyPage = { kind: 'page', keys: [], next: undefined };

const changedKeysByJournal = new WeakMap<Transaction['journal'], ChangedKeys>();

export function isInTransaction(call: ClientCall): call is TransactionCall {
  return call.transaction !== undefined;
}

/** Returns the page at `from` as the transaction sees it. `listStored` reads it from the store. */
export async function listInTransaction(
  call: TransactionCall,
  from: KeyPosition,
  listStored: () => Promise<KeyPage>,
): Promise<KeyPage> {
  const { keys: view, keyspace, transaction } = call;
  const page = transaction.journal.hasFlushed ? LAST_PAGE : await listStored();
  if (page.kind === 'no-answer') return page;
  const { journal } = transaction;
  const changed =
    changedKeysByJournal.get(journal) ?? new ChangedKeys(changedKeysOf(call).values());
  changedKeysByJournal.set(journal, changed);
  changed.update(journal.scriptKeys ?? []);
  const keys = page.keys.filter((key) => !changed.has(key));
  for (const key of changed.onPage({ from, next: page.next })) {
    const read = await view.get({ keyspace, key, ranges: NO_RANGES });
    if (read.kind === 'no-answer') return read;
    if (read.kind === 'found') keys.push(key);
  }
  return { ...page, keys };
}

/** Counts the keys as the transaction sees them. `countStored` counts those of the store. */
export async function countInTransaction(
  call: TransactionCall,
  countStored: () => Promise<number> | number,
): Promise<Reply> {
  const { keyspace, transaction } = call;
  const { journal, keys: view } = transaction;
  let presentCount = 0;
  let storedCount = 0;
  for (const key of changedKeysOf(call).values()) {
    if ((await view.get({ keyspace, key, ranges: NO_RANGES })).kind === 'found') presentCount++;
    // In a linearizable keyspace, a read through the store would wait for this transaction's lock.
    if (view.onLeader().hadKey(key)) storedCount++;
  }
  const unchanged = journal.hasFlushed ? 0 : (await countStored()) - storedCount;
  return Math.max(0, unchanged) + presentCount;
}

/** Flushes the keyspaces. An error with a code aborts the transaction. Throws DECLINED. */
export async function flushInTransaction(
  call: TransactionCall,
  keyspaces: readonly KeyspaceNumber[],
): Promise<Reply> {
  const { keyspace, transaction } = call;
  const { journal, keys: view } = transaction;
  const refusal = view.refusalOf(slotOf(FLUSH_LOCK));
  if (refusal !== undefined) return notAtomic(call, refusal.code, refusal.message);
  const earlier = (await journal.finishFlush?.()) ?? OK;
  if (earlier !== OK) return earlier;
  const execution = view.onLeader();
  await execution.load([FLUSH_LOCK]);
  for (const other of keyspaces.filter((number) => number !== keyspace)) {
    const found = await listStoredKeys(call, other, 0);
    if ('refused' in found) return found.refused;
    if (found.size > 0) return notAtomic(call, 'BAD_OPTION', `database ${other} has keys too`);
  }
  const locked = new Set<string>();
  await deleteKeys(call, changedKeysOf(call), locked);
  const reply = await deleteOtherKeys(call, locked);
  if (reply !== OK) return reply;
  journal.hasFlushed = true;
  journal.add(['flushed', keyspaces.map((each) => databaseAt(call.store.keyspaces, each))]);
  const undeclared: Buffer[] = [];
  execution.onKey = (key) => {
    if (locked.size < locked.add(nameOf(key)).size) undeclared.push(Buffer.from(key));
  };
  journal.finishFlush = async () => {
    execution.onKey = undefined;
    if (undeclared.some((key) => execution.hadKey(key))) return keysAreCreated(call);
    return undeclared.length === 0 ? OK : await deleteOtherKeys(call, locked);
  };
  return OK;
}

/** Deletes the keys of the store that are not in `locked`, until a listing finds none. */
async function deleteOtherKeys(call: TransactionCall, locked: Set<string>): Promise<Reply> {
  const execution = call.transaction.keys.onLeader();
  for (let listings = 0; listings < LISTINGS_MAX; listings++) {
    // A command that read a key before its lock precedes the flush, which must list its writes.
    await execution.awaitRunningCommands();
    const found = await listStoredKeys(call, call.keyspace, FLUSHED_KEYS_MAX);
    if ('refused' in found) return found.refused;
    if (found.size > FLUSHED_KEYS_MAX) {
      const why = `the database has more than ${FLUSHED_KEYS_MAX} keys`;
      return notAtomic(call, 'VALUE_TOO_LARGE', why);
    }
    for (const name of locked) found.delete(name);
    if (found.size === 0) return OK;
    await deleteKeys(call, found, locked);
  }
  return keysAreCreated(call);
}

/** Deletes keys, and adds their names to `locked`. */
async function deleteKeys(
  { keyspace, server, transaction }: TransactionCall,
  keys: ReadonlyMap<string, Buffer>,
  locked: Set<string>,
): Promise<void> {
  const execution = transaction.keys.onLeader();
  const slices = new TimeSlices(server.clock);
  await slices.forEach(inBatches([keys.values()], PAGE_KEYS), (some) => execution.load(some));
  await slices.forEach(keys, ([name, key]) => {
    execution.write({ keyspace, key, change: { kind: 'delete' } });
    locked.add(name);
  });
}

function keysAreCreated(call: ClientCall): Reply {
  return notAtomic(call, 'OVERLOADED', 'other clients keep creating keys');
}

function notAtomic({ command }: ClientCall, code: ErrorCode, why: string): Reply {
  const name = command.name.toUpperCase();
  return replyOf(code, `${name} cannot be atomic: ${why} (Send ${name} on its own.)`);
}

/** Lists the keys of the store by name. Stops as soon as there are more than `countMax`. */
async function listStoredKeys(
  { store }: ClientCall,
  keyspace: KeyspaceNumber,
  countMax: number,
): Promise<Map<string, Buffer> | Refused> {
  const keys = new Map<string, Buffer>();
  let from: KeyPosition | undefined = START;
  while (from !== undefined && keys.size <= countMax) {
    const page: KeyPage = await store.listKeys({ keyspace, from, count: PAGE_KEYS });
    if (page.kind === 'no-answer') return { refused: readFailedReply(page) };
    for (const key of page.keys) keys.set(nameOf(key), key);
    from = page.next;
  }
  return keys;
}

/** Returns, by name, all keys that an EXEC names and the keys that scripts have written so far. */
function changedKeysOf({ environment, transaction }: TransactionCall): Map<string, Buffer> {
  const { queuedCommands, scriptKeys = [] } = transaction.journal;
  const declared = queuedCommands === undefined ? [] : declaredKeys(environment, queuedCommands);
  return new Map([...declared, ...scriptKeys].map((key) => [nameOf(key), key]));
}

function nameOf(key: Buffer): string {
  return key.toString('latin1');
}
