import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Edit } from '../../../parts/datatypes/strings/edit.ts';
import { actorOf } from '../../causality/dot.ts';
import { EMPTY_OBJECT, liveSiblings, writeSibling } from '../../causality/siblings.ts';
import { decide } from '../../objects/change.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import type { IssuedWrite, WriteReceipt } from '../../protocol/request.ts';
import { WAITING_CLIENT } from '../../protocol/write-guard.ts';
import { editOptimistically, type KeyAccess } from './optimistic-edits.ts';

const KEY = { keyspace: 0 as KeyspaceNumber, key: Buffer.from('n'), issuer: WAITING_CLIENT };
const ADD: Edit = { kind: 'edit', name: 'add', words: [Buffer.from('1')] };
const RECEIPT: WriteReceipt = {
  nodes: [],
  fallbacks: [],
  durability: 'fsync',
  epoch: 1,
  settled: Promise.resolve(),
};

/** A store with a single key that responds asynchronously, like a remote node. */
function oneKey(): KeyAccess & { readonly value: () => string | undefined } {
  let object = EMPTY_OBJECT;
  let counter = 0;
  const write = async (request: IssuedWrite) => {
    await new Promise(setImmediate);
    const decision = decide(DEFAULT_KEYSPACE, object, request, 1);
    if (decision.kind === 'condition-failed') return decision;
    counter += 1;
    const dot = { actor: actorOf(1, 1), counter };
    object = writeSibling(object, object.context, { ...decision, dot, time: counter });
    const { previous } = decision;
    return { kind: 'ok', dot, context: object.context, previous, receipt: RECEIPT } as const;
  };
  return {
    write,
    get: async () => {
      await new Promise(setImmediate);
      const { context } = object;
      const values = liveSiblings(object, 1);
      if (values.length === 0) return { kind: 'missing', context, receipt: RECEIPT };
      return { kind: 'found', values, context, receipt: RECEIPT };
    },
    isPastDeadline: () => false,
    keyspace: DEFAULT_KEYSPACE,
    nowMs: () => 1,
    hasRelease: () => true,
    value: () => liveSiblings(object, 1)[0]?.value.toString(),
  };
}

test('concurrent optimistic increments are each applied exactly once', async () => {
  const access = oneKey();
  const outcomes = await Promise.all(
    Array.from({ length: 30 }, () => editOptimistically({ ...KEY, change: ADD }, ADD, access)),
  );
  assert.equal(access.value(), '30');
  const before = outcomes.map((each) => each.kind === 'ok' && each.previous?.value.toString());
  assert.equal(new Set(before).size, 30, 'each client saw a different previous value');
});

test('the write of an optimistic edit names the client of the request', async () => {
  const access = oneKey();
  const issuer = { kind: 'client', cutoff: 7 } as const;
  const clients: IssuedWrite['issuer'][] = [];
  const write = (request: IssuedWrite) => {
    clients.push(request.issuer);
    return access.write(request);
  };
  await editOptimistically({ ...KEY, change: ADD, issuer }, ADD, { ...access, write });
  assert.deepEqual(clients, [issuer]);
});

test('a failed attempt returns the value, and a timeout reports not-applied', async () => {
  const access = oneKey();
  await access.write({ ...KEY, change: { kind: 'put', value: Buffer.from('x'), expiresAt: 0 } });
  const refused = await editOptimistically({ ...KEY, change: ADD }, ADD, access);
  assert.equal(refused.kind, 'condition-failed');
  assert.equal(refused.kind === 'condition-failed' && refused.previous?.value.toString(), 'x');
  const late: KeyAccess = {
    ...access,
    get: async () => ({ kind: 'missing', context: [], receipt: RECEIPT }),
    isPastDeadline: () => true,
  };
  assert.equal((await editOptimistically({ ...KEY, change: ADD }, ADD, late)).kind, 'not-applied');
});
