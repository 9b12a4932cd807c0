import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { type Listener, SCOPES } from '../../sessions/listener.ts';
import { Channels } from './channels.ts';
import { SubscriptionSummary, toDestination } from './subscription-summary.ts';

const newListener = (): Listener => ({ listening: undefined, push: () => undefined });
/** With ten such names in a scope, some of them do not fit into the list. */
const longName = (number: number) => Buffer.from(`${number}`.padEnd(1_000, 'x'));
const NAMES = [
  ...Array.from({ length: 12 }, (_, number) => longName(number)),
  ...['1*', '__keyevent@0__:set'].map((name) => Buffer.from(name)),
];

test('a summary misses no receiver, and a count that it calls complete is exact', async () => {
  const step = fc.tuple(
    fc.nat(3),
    fc.nat(1),
    fc.constantFrom(...SCOPES),
    fc.constantFrom(...NAMES),
  );
  let incompleteCount = 0;
  const property = fc.property(fc.array(step, { maxLength: 150, size: 'max' }), (steps) => {
    const channels = new Channels();
    const listeners = [newListener(), newListener()];
    let announced = channels.summary();
    channels.onSummaryChange = () => {
      announced = channels.summary();
    };
    for (const [choice, index, scope, name] of steps) {
      channels[choice === 0 ? 'leave' : 'join'](listeners[index] as Listener, scope, name);
    }
    const summary = new SubscriptionSummary(announced);
    for (const scope of ['channels', 'shardChannels'] as const) {
      for (const name of NAMES) {
        const destination = toDestination(scope, name);
        if (!summary.listsAll(destination)) incompleteCount += 1;
        else equal(summary.countListed(destination), channels.reach(scope, name));
        ok(summary.mayReceive(destination) || channels.reach(scope, name) === 0);
      }
    }
    for (const listener of listeners) channels.leaveAll(listener);
    equal(announced.length, 0);
  });
  await fc.assert(property, casesOf(60));
  ok(incompleteCount > 0);
});

test('many channels keep the summary small, and attract no keyspace events', () => {
  const channels = new Channels();
  const names = Array.from({ length: 50_000 }, (_, number) => Buffer.from(`user:${number}`));
  channels.joinAll(newListener(), 'channels', names);
  ok(channels.summary().length < 8_192);
  const event = toDestination('channels', Buffer.from('__keyspace@0__:key'));
  equal(new SubscriptionSummary(channels.summary()).mayReceive(event), false);
});

test('a malformed summary is rejected', async () => {
  const channels = new Channels();
  for (const scope of SCOPES) channels.joinAll(newListener(), scope, NAMES.slice(-2));
  const property = fc.property(mutants([channels.summary()]), (bytes) => {
    readOrExpectedError(() => new SubscriptionSummary(bytes), ['BAD_BYTES', 'VALUE_TOO_LARGE']);
  });
  await fc.assert(property, casesOf(500));
});
