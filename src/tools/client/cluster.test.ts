import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../base/errors.ts';
import { type Address, asAddress } from '../../base/ids.ts';
import { chooseHomeNode, SlotMap } from './cluster.ts';
import { failureOf, failureOfConnection, mayRetry } from './failure.ts';
import { ReplyError } from './reply-parser.ts';

const row = (from: number, to: number, port: number) => [from, to, [Buffer.from('h'), port, null]];

test('a key goes to the owner of its slot', () => {
  const map = new SlotMap([row(0, 8191, 1), row(8192, 12_287, 2), row(12_288, 16_383, 1)]);
  deepEqual(map.addresses, ['h:1', 'h:2']);
  // Slots by the Redis Cluster specification: foo 12182, bar 5061, hello 866, a 15495.
  const owners = { foo: 'h:2', bar: 'h:1', hello: 'h:1', a: 'h:1' };
  for (const [key, owner] of Object.entries(owners)) {
    equal(map.ownerOf(Buffer.from(key)), owner, key);
  }
});

test('slots move, and a node without slots gets no more requests', () => {
  const map = new SlotMap([row(0, 8191, 1), row(8192, 16_383, 2)]);
  map.move([[Buffer.from('h:1'), Buffer.from('h:3'), Buffer.from('0-865,867')]]);
  deepEqual(map.addresses, ['h:3', 'h:1', 'h:2']);
  const owners = ['hello', 'bar', 'foo'].map((key) => map.ownerOf(Buffer.from(key)));
  deepEqual(owners, ['h:1', 'h:1', 'h:2']);
  map.move([['h:1', 'h:2', '866,868-8191']]);
  deepEqual(map.addresses, ['h:3', 'h:2']);
  equal(map.ownerOf(Buffer.from('hello')), 'h:2');
});

test('clients pick different home nodes only if every node has every key', () => {
  const [a, b, c, d] = ['h:1', 'h:2', 'h:3', 'h:4'].map(asAddress) as [Address, ...Address[]];
  const homes = [0, 0.4, 0.99].map((random) => chooseHomeNode([c, a, b] as Address[], random));
  deepEqual(homes, [a, b, c]);
  equal(chooseHomeNode([b, a] as Address[], 0.99), b);
  equal(chooseHomeNode([a, b, c, d] as Address[], 0.5), undefined);
  equal(chooseHomeNode([], 0.5), undefined);
});

test('unassigned slots and malformed replies give no owner', () => {
  equal(new SlotMap([row(0, 100, 1)]).ownerOf(Buffer.from('foo')), undefined);
  for (const reply of [null, 'OK', [], [[0, 16_383]]]) {
    equal(new SlotMap(reply).ownerOf(Buffer.from('foo')), undefined);
  }
});

const table = [
  ['NOREPLICAS too few [NOT_ENOUGH_REPLICAS]', 'NOT_ENOUGH_REPLICAS', 'read write'],
  ['LOADING the node starts', 'UNREACHABLE', 'read write'],
  // A second MOVED, from two nodes that do not yet agree on the slot's owner.
  ['MOVED 866 h:3', 'UNREACHABLE', 'read write'],
  ['CLUSTERDOWN not served [NO_ANSWER]', 'NO_ANSWER', 'read write'],
  ['TRYAGAIN slow down [OVERLOADED]', 'OVERLOADED', 'read write'],
  ['ERR indeterminate: it may appear [INDETERMINATE]', 'INDETERMINATE', 'read'],
  ['ERR the context is too short [BAD_CONTEXT]', 'BAD_CONTEXT', ''],
  ['ERR unknown command', 'BAD_OPTION', ''],
] as const;

for (const [text, code, retried] of table) {
  test(`${text}: ${retried || 'nothing'} is tried again`, () => {
    const failure = failureOf(new ReplyError(text));
    equal(failure.error.code, code);
    equal(mayRetry(failure, true), retried.includes('read'));
    equal(mayRetry(failure, false), retried.includes('write'));
  });
}

test('a script that returns an error of its own is not run again', () => {
  const isRetried = (text: string) => mayRetry(failureOf(new ReplyError(text), true), false);
  equal(isRetried('TRYAGAIN the queue is full'), false);
  equal(isRetried('TRYAGAIN slow down [OVERLOADED]'), true);
});

test('a disconnect before sending has no effect; after it, it is indeterminate', () => {
  const broken = new KvorumError('UNREACHABLE', 'it broke', 'Look.');
  equal(mayRetry(failureOfConnection(broken, false), false), true);
  const sent = failureOfConnection(broken, true);
  equal(sent.error.code, 'INDETERMINATE');
  equal(mayRetry(sent, false), false);
  equal(mayRetry(sent, true), true);
  throws(() => failureOfConnection(new TypeError('a bug'), true), TypeError);
});

test('an unknown keyspace is not retried, and the fix lists the existing ones', () => {
  const known = 'There are: default (0), carts (1).';
  const reply = new ReplyError(`ERR there is no keyspace "x" (${known}) [NO_SUCH_KEYSPACE]`);
  const { error } = failureOf(reply);
  equal(error.message, 'there is no keyspace "x"');
  equal(error.fix, known);
  equal(mayRetry(failureOfConnection(error, false), true), false);
});
