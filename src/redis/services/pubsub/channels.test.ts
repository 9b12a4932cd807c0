import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { Scope } from '../../sessions/listener.ts';
import { countOf, type Listener } from '../../sessions/listener.ts';
import { CHANNEL_BYTES_MAX, Channels, type SubscriptionLimits } from './channels.ts';

const LIMITS: SubscriptionLimits = {
  connection: { count: 4, bytes: 80 },
  node: { count: 6, bytes: 120 },
  patterns: { count: 3, bytes: 50 },
  stepsPerByteMax: 2,
};

const newListener = (): Listener => ({ listening: undefined, push: () => undefined });
const buffers = (names: readonly string[]) => names.map((name) => Buffer.from(name));

interface Case {
  readonly scope: Scope;
  /** The subscriptions of another connection. */
  readonly others: readonly string[];
  /** The names to subscribe to; the last one exceeds the limit. */
  readonly names: readonly string[];
  readonly message: RegExp;
}

const long = (letter: string, length: number) => letter.repeat(length);
const CASES: Readonly<Record<string, Case>> = {
  'subscriptions of a connection': {
    ...{ scope: 'channels', others: [], names: [...'abcde'] },
    message: /of a connection are limited to 4/,
  },
  'bytes of a connection': {
    ...{ scope: 'shardChannels', others: [], names: [long('a', 80), 'b'] },
    message: /of a connection .* 80 bytes/,
  },
  'subscriptions of a node': {
    ...{ scope: 'channels', others: [...'abcd'], names: [...'abc'] },
    message: /on a node are limited to 6/,
  },
  'bytes of a node': {
    ...{ scope: 'channels', others: [long('a', 70)], names: [long('b', 50), 'c'] },
    message: /on a node .* 120 bytes/,
  },
  'distinct patterns': {
    ...{ scope: 'patterns', others: ['a*', 'b*'], names: ['a*', 'c*', 'd*'] },
    message: /distinct patterns on a node are limited to 3/,
  },
  'bytes of patterns': {
    ...{ scope: 'patterns', others: [long('a', 49)], names: ['*', '?'] },
    message: /distinct patterns .* 50 bytes/,
  },
  'work of patterns': {
    ...{ scope: 'patterns', others: [`*${long('a', 33)}*`], names: ['b*', '*b*'] },
    message: /text between two stars/,
  },
};

for (const [limit, { scope, others, names, message }] of Object.entries(CASES)) {
  test(`a command that exceeds the ${limit} subscribes to nothing`, () => {
    const channels = new Channels(LIMITS);
    const [other, listener] = [newListener(), newListener()];
    channels.joinAll(other, scope, buffers(others));
    const refusal = { code: 'VALUE_TOO_LARGE', message };
    throws(() => channels.joinAll(listener, scope, buffers(names)), refusal);
    equal(countOf(listener, scope), 0);
    deepEqual(channels.names(scope), others);
    const fitting = buffers(names.slice(0, -1));
    equal(channels.joinAll(listener, scope, fitting).at(-1), fitting.length);
    equal(
      channels.joinAll(listener, scope, fitting).at(-1),
      fitting.length,
      'subscribing again uses no quota',
    );
  });
}

test('channel names are long enough for the keyspace events of the longest key', () => {
  const name = `__keyspace@255__:${long('k', 16 * 1024)}`;
  equal(new Channels().join(newListener(), 'channels', Buffer.from(name)), true);
  const tooLong = Buffer.alloc(CHANNEL_BYTES_MAX + 1);
  throws(() => new Channels().join(newListener(), 'channels', tooLong), /the maximum is 17408/);
});

test('after any history, a message reaches its subscribers and all quota is released', async () => {
  const step = fc.record({
    isJoin: fc.boolean(),
    client: fc.nat(2),
    scope: fc.constantFrom<Scope>('channels', 'patterns'),
    names: fc.array(fc.constantFrom('a', 'b', '*', '*a*', '*b*', '*c*'), { maxLength: 3 }),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30, size: 'max' }), (steps) => {
      const channels = new Channels(LIMITS);
      const listeners = [newListener(), newListener(), newListener()];
      for (const { isJoin, client, scope, names } of steps) {
        const listener = listeners[client] as Listener;
        try {
          if (isJoin) channels.joinAll(listener, scope, buffers(names));
          else for (const name of buffers(names)) channels.leave(listener, scope, name);
        } catch (thrown) {
          equal((thrown as { code?: string }).code, 'VALUE_TOO_LARGE');
        }
      }
      const expected = listeners.flatMap(({ listening }) => [
        listening?.channels.has('a'),
        ...['a', '*', '*a*'].map((pattern) => listening?.patterns.has(pattern)),
      ]);
      const name = Buffer.from('a');
      equal(channels.publish('channels', name, name), expected.filter(Boolean).length);
      for (const listener of listeners) channels.leaveAll(listener);
      equal(channels.listeners().size, 0);
      channels.joinAll(newListener(), 'patterns', buffers(['*x*', '*y*', long('z', 44)]));
      channels.joinAll(newListener(), 'channels', buffers(['x', 'y', long('z', 68)]));
    }),
  );
});

const ROOMY = { count: 100, bytes: 1_000 };
const numbered = (format: string, count: number) => {
  return Array.from({ length: count }, (_, index) => format.replace('#', String(index)));
};
/** For each limit of a node, a value that nine names of the format `*#*` reach. */
const NODE_LIMITS: Readonly<Record<string, Partial<SubscriptionLimits>>> = {
  subscriptions: { node: { ...ROOMY, count: 9 } },
  bytes: { node: { ...ROOMY, bytes: 27 } },
  patterns: { patterns: { ...ROOMY, count: 9 } },
  'bytes of patterns': { patterns: { ...ROOMY, bytes: 27 } },
  'work of patterns': { stepsPerByteMax: 9 },
};

for (const [name, limit] of Object.entries(NODE_LIMITS)) {
  test(`the client with the most ${name} is refused, and makes room for a small client`, () => {
    const roomy = { connection: ROOMY, node: ROOMY, patterns: ROOMY, stepsPerByteMax: 100 };
    const channels = new Channels({ ...roomy, ...limit });
    channels.evict = (listener) => channels.leaveAll(listener);
    const listeners = [newListener(), newListener(), newListener()] as const;
    const [medium, large, small] = listeners;
    const names = buffers(numbered('*#*', 10));
    channels.joinAll(medium, 'patterns', names.slice(0, 3));
    channels.joinAll(large, 'patterns', names.slice(3, 9));
    for (const listener of [medium, large]) {
      throws(() => channels.joinAll(listener, 'patterns', names.slice(9)), {
        code: 'VALUE_TOO_LARGE',
      });
    }
    channels.joinAll(small, 'patterns', names.slice(9));
    deepEqual(
      listeners.map((listener) => countOf(listener, 'patterns')),
      [3, 0, 1],
    );
  });
}
