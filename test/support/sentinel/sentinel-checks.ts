// Finds out which master the Sentinel clients use, and what a sentinel replies.

import { equal } from 'node:assert/strict';
import { Redis, type RedisOptions } from 'ioredis';
import type { RunningNode } from '../cluster-fixture.ts';
import type { SentinelClient } from './sentinel-clients.ts';

/** The clients by their names, which are also their keys. */
export type Clients = Record<string, SentinelClient>;

/** Asserts that each client uses this master, without any error. */
export async function expectMaster(clients: Clients, { port }: RunningNode, value: string) {
  const checks = Object.entries(clients).map(async ([name, client]) => {
    equal(`${name} ${await client.roundTrip(name, value)}`, `${name} ${port} ${value}`);
  });
  await Promise.all(checks);
}

/** Sends one command on a new connection. */
export async function send(
  options: Pick<RedisOptions, 'port' | 'password' | 'tls'>,
  name: string,
  ...args: readonly string[]
): Promise<unknown> {
  const redis = new Redis({
    host: '127.0.0.1',
    protocol: 2,
    enableReadyCheck: false,
    retryStrategy: null,
    ...options,
  });
  redis.on('error', () => undefined);
  return await redis.call(name, ...args).finally(() => redis.disconnect());
}
