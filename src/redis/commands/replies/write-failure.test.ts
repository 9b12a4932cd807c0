import { equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { writeFailed as httpProblem } from '../../../server/http/problem.ts';
import { writeFailedReply as redisReply } from './error-replies.ts';
import { isError } from './reply.ts';
import type { FailedWrite } from './write-failure.ts';

function messagesOf(outcome: FailedWrite) {
  const reply = redisReply(outcome);
  ok(isError(reply));
  return { redis: reply.text, http: httpProblem(outcome) };
}

test('both servers report replica counts only if too few replicas are the cause', () => {
  for (const kind of ['not-applied', 'indeterminate'] as const) {
    for (const got of [0, 1, 2, 3]) {
      const { redis, http } = messagesOf({ kind, needed: 2, got });
      equal(/\d/.test(redis), got === 1, redis);
      equal(/\d/.test(http.message), got === 1, http.message);
      ok(redis.endsWith(`[${http.code}]`), `${redis} and ${http.code}`);
      equal(/safe to retry/.test(redis), kind === 'not-applied', redis);
    }
  }
});

test('a write that fails with enough reachable replicas is not blamed on the replicas', () => {
  const { redis, http } = messagesOf({ kind: 'not-applied', needed: 2, got: 3 });
  match(redis, /^TRYAGAIN .*could not start the write in time/);
  equal(http.status, 503);
  match(
    messagesOf({ kind: 'not-applied', needed: 2, got: 0, dataCenter: 'west' }).redis,
    /west, 0/,
  );
});

test('only a DISK_FULL rejection advises checking the disks', () => {
  for (const code of ['DISK_FULL', 'OVERLOADED', 'NO_ANSWER'] as const) {
    const why = { code, message: 'refused' };
    const { http } = messagesOf({ kind: 'not-applied', needed: 2, got: 0, why });
    equal(/disk/.test(http.fix), code === 'DISK_FULL', http.fix);
  }
});
