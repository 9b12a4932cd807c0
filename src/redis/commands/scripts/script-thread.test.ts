import { equal } from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { MessageChannel, Worker } from 'node:worker_threads';
import { commandLimits } from '../../../parts/datatypes/command-memory.ts';
import { sha1Of } from './script-cache.ts';
import type { ThreadJob, ThreadRequest } from './slow-scripts.ts';

test('a thread that is woken too early keeps waiting for its response', async (t) => {
  const signal = new Int32Array(new SharedArrayBuffer(4));
  const { port1: replies, port2: replyPort } = new MessageChannel();
  const worker = new Worker(new URL('./script-thread.ts', import.meta.url), {
    workerData: { signal, replyPort },
    transferList: [replyPort],
  });
  t.after(() => worker.terminate());
  const text = Buffer.from("return redis.call('GET', 'a')");
  const input = { keys: [], args: [], randomState: 0, replies: [], loggedLineCount: 0 };
  const job = { sha: sha1Of(text), text, luaFrom: 0, clockReadings: [], mayEncode: true, ...input };
  worker.postMessage({ job, limits: commandLimits(), sinceMs: 0 } satisfies ThreadJob);
  const [request] = (await once(replies, 'message')) as [ThreadRequest];
  equal(request.kind, 'call');
  // The thread can only be woken twice if it went back to sleep after the first wake-up.
  for (let woken = 0; woken < 2; await sleep(1)) woken += Atomics.notify(signal, 0);
  worker.postMessage('value');
  Atomics.store(signal, 0, 1);
  Atomics.notify(signal, 0);
  const [done] = (await once(replies, 'message')) as [ThreadRequest & { readonly kind: 'done' }];
  equal(done.value, 'value');
});
