import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { testContext } from '../../../../test/support/replication/test-context.ts';
import type { PauseDetector } from '../../admission/pause-detector.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import type { FastPathRequests, IssuedWrite } from '../../protocol/request.ts';
import { StaleWriteGuard } from '../replica/stale-write-guard.ts';
import { writeBatched } from './batched-requests.ts';

test('a write awaits a resumption, and joins a batch only if its client has stayed', async () => {
  for (const cutoff of [undefined, 7]) {
    const paths: string[] = [];
    const resumed = Promise.withResolvers<void>();
    const gate: { resumption: Promise<void> | undefined } = { resumption: resumed.promise };
    const context = testContext({ engine: { newestTime: () => 0 }, rebuild: {} });
    const guard = new StaleWriteGuard(context, gate as PauseDetector);
    const put = () => guard.judgeBlind(issuer) === 'run' && paths.push('batch') > 0;
    const plain = { put } as unknown as FastPathRequests;
    const coordinate = () => {
      paths.push('coordinator');
      return new Promise<never>(() => undefined);
    };
    const issuer = { kind: 'client' as const, cutoff: undefined as number | undefined };
    const request: IssuedWrite = {
      keyspace: DEFAULT_KEYSPACE.number,
      key: Buffer.from('k'),
      change: { kind: 'put', value: Buffer.from('v'), expiresAt: 'default' },
      issuer,
    };
    void writeBatched({ gate, plain, get: coordinate, write: coordinate }, request);
    deepEqual(paths, []);
    issuer.cutoff = cutoff;
    gate.resumption = undefined;
    resumed.resolve();
    await resumed.promise;
    deepEqual(paths, [cutoff === undefined ? 'batch' : 'coordinator']);
  }
});
