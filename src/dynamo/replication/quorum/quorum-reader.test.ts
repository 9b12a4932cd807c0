import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { testContext } from '../../../../test/support/replication/test-context.ts';
import type { Slot } from '../../../base/ids.ts';
import { actorOf } from '../../causality/dot.ts';
import { encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
import { fromAny } from '../../protocol/quorum-requirement.ts';
import type { ExpiryMarks } from '../replica/expiry/expiry-marks.ts';
import type { KeyMarks } from '../replica/key-marks.ts';
import { LeaseTable } from '../replica/leases/lease-table.ts';
import type { TentativePuts } from '../replica/tentative-puts.ts';
import { noHedges } from './hedger.ts';
import { QuorumReader } from './quorum-reader.ts';

const AT = { keyspace: DEFAULT_KEYSPACE.number, slot: 0 as Slot, key: Buffer.from('k') };

function writtenBy(node: number): StoredObject {
  const dot = { actor: actorOf(node, 1), counter: 1 };
  const value = Buffer.from(`of ${node}`);
  return { context: [dot], siblings: [{ dot, time: 1, expiresAt: 0, isTombstone: false, value }] };
}

/**
 * Runs a read that must cover `seen`. The other node reports `seen` as its version and then sends
 * `sent`.
 */
async function readOf(seen: StoredObject, sent: StoredObject) {
  const primaries = [0, 1];
  const context = testContext({
    view: {
      ...{ self: 0, memberCount: 2, primaries: () => primaries, replicas: () => primaries },
      ...{ fallbacks: () => [], dataCenterOf: () => 'dc1', isAlive: () => true },
      isSlow: () => false,
      keyspace: () => DEFAULT_KEYSPACE,
    },
    replica: {
      marks: { whenApplied: () => undefined, isDropped: () => false } as unknown as KeyMarks,
      leases: new LeaseTable(testContext({})),
      expiryMarks: { has: () => false } as unknown as ExpiryMarks,
      tentative: { settle: (_at, reading) => reading } as TentativePuts,
      read: () => undefined,
      objectOf: () => EMPTY_OBJECT,
      merge: () => new Promise(() => {}),
    },
    rebuild: { isRebuilding: () => false },
    peers: {
      sendRequest([member = 0], call) {
        const response: PeerResponse =
          call.request.kind === 'read-version'
            ? { kind: 'version', version: seen }
            : { kind: 'object', object: encodeObject(sent) };
        queueMicrotask(() => call.onResponse(member, response));
      },
    },
  });
  const deadlineMs = context.clock.monotonicMs() + 1_000;
  const terms = { need: fromAny(1), after: seen.context, deadlineMs };
  return await new QuorumReader(context, noHedges()).read(DEFAULT_KEYSPACE, AT, terms);
}

test('a fetched copy that does not cover its reported version is rejected', async () => {
  const [seen, other] = [writtenBy(1), writtenBy(2)];
  const kept = await readOf(seen, seen);
  deepEqual(kept.kind === 'read' && kept.object.context, seen.context);
  equal((await readOf(seen, other)).kind, 'no-answer');
});
