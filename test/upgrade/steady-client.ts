// A client that keeps sending one pipeline with each kind of command, and checks every reply. The
// load is light, because a scattered cluster of 0.2.0 on two cores cannot serve upgrade-clients.ts.

import { deepEqual } from 'node:assert/strict';
import { Redis } from 'ioredis';
import type { RunningNode } from '../support/cluster-fixture.ts';

const MOVE_JOB = "return redis.call('LMOVE', KEYS[1], KEYS[2], 'LEFT', 'RIGHT')";

type Step = readonly [command: readonly string[], reply: unknown];

export class SteadyClient {
  /** The number of pipelines that have been sent. */
  rounds = 0;

  /** Sends pipelines through the node until the action has ended. No command may fail. */
  async serveDuring({ port }: RunningNode, action: () => Promise<void>): Promise<void> {
    const redis = new Redis(port, '127.0.0.1');
    let isDone = false;
    const keepSending = async () => {
      while (!isDone) await checkSteps(redis, listSteps(++this.rounds));
    };
    try {
      await Promise.all([action().finally(() => (isDone = true)), keepSending()]);
    } finally {
      redis.disconnect();
    }
  }

  /** Checks that the values of all rounds still exist. */
  async checkValues({ port }: RunningNode): Promise<void> {
    const redis = new Redis(port, '127.0.0.1');
    const values = Array.from({ length: this.rounds }, (_, index) => String(index + 1));
    await checkSteps(redis, [
      [['mget', ...values.map((value) => `plain:${value}`)], values],
      [['hmget', 'hash', ...values], values],
    ]).finally(() => redis.disconnect());
  }
}

function listSteps(round: number): Step[] {
  const value = String(round);
  return [
    [['set', `plain:${value}`, value], 'OK'],
    [['get', `plain:${value}`], value],
    [['incr', 'counter'], round],
    [['hset', 'hash', value, value], 1],
    [['mset', 'first', value, 'second', value], 'OK'],
    [
      ['mget', 'first', 'second'],
      [value, value],
    ],
    [['del', 'first', 'second'], 2],
    [['multi'], 'OK'],
    [['decr', 'payer'], 'QUEUED'],
    [['incr', 'payee'], 'QUEUED'],
    [['exec'], [-round, round]],
    [['rpush', 'waiting', value], 1],
    [['eval', MOVE_JOB, '2', 'waiting', 'active'], value],
    [
      ['blpop', 'urgent', 'active', '5'],
      ['active', value],
    ],
  ];
}

async function checkSteps(redis: Redis, steps: readonly Step[]): Promise<void> {
  const replies = steps.map(([[name = '', ...args]]) => redis.call(name, ...args));
  deepEqual(
    await Promise.all(replies),
    steps.map(([, reply]) => reply),
  );
}
