// OBJECT and MEMORY USAGE report how a value is stored. Redis GUIs show this next to each key.

import { integer64 } from '../../../base/integer64.ts';
import { millisOf } from '../../../dynamo/causality/hybrid-clock.ts';
import type { KeyAccesses } from '../../../dynamo/protocol/messages/usage-messages.ts';
import type { LiveValue } from '../../../dynamo/protocol/request.ts';
import type { EvictionPolicy } from '../../../dynamo/protocol/size-limit.ts';
import { decodeEnvelope, sizeOfValue } from '../../../parts/datatypes/envelope.ts';
import { decodeHead } from '../../../parts/datatypes/head.ts';
import { KeyAccess, WITHOUT_BYTES } from '../access/key-access.ts';
import { type Call, declineUnlessMayWait } from '../call.ts';
import { CONTAINER, commandGroup, type Row } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { readFailedReply, SYNTAX_ERROR } from '../replies/error-replies.ts';
import { error, type Reply } from '../replies/reply.ts';
import { KEY_INSPECTION } from '../trait-families.ts';

/** Redis embeds strings up to this size in their object. */
const EMBEDDED_BYTES_MAX = 44;
const ADJUSTING =
  'Please note that when switching between policies at runtime LRU and LFU data will take some ' +
  'time to adjust.';
const NOT_LFU = error(
  `ERR An LFU maxmemory policy is not selected, access frequency not tracked. ${ADJUSTING}`,
);
const IS_LFU = error(
  `ERR An LFU maxmemory policy is selected, idle time not tracked. ${ADJUSTING}`,
);

/** A value that was found, with a function that returns the access statistics of its key. */
interface Found {
  readonly live: LiveValue;
  readonly policy: EvictionPolicy;
  accesses(): Promise<KeyAccesses>;
}

const objectRow = (
  row: Pick<Row, 'name' | 'traits' | 'summary' | 'since'>,
  toReply: (found: Found) => Reply | Promise<Reply>,
): Row => ({
  ...row,
  arity: 3,
  flags: 'readonly',
  keys: { ...oneKey('RO'), first: 2, last: 2 },
  tips: 'nondeterministic_output',
  syntax: 'key',
  async run(call: Call) {
    const { keyspace } = call;
    const { limits } = call.environment.node;
    const key = call.args[2] as Buffer;
    const read = await new KeyAccess(call).read(key, WITHOUT_BYTES);
    if (read.kind === 'missing') return null;
    if (read.kind !== 'found') return readFailedReply(read);
    const live = read.values[0] as LiveValue;
    const { time } = live;
    // A value written by the current transaction has no timestamp yet.
    const ageMs = millisOf(time) === 0 ? 0 : Math.max(0, call.keys.nowMs() - millisOf(time));
    const { policy } = limits.limitOf(keyspace);
    return toReply({
      live,
      policy,
      accesses() {
        declineUnlessMayWait(call);
        return limits.accessesOf(keyspace, key, ageMs);
      },
    });
  },
});

export function encodingOf({ excerpt, value, isCollection }: LiveValue): string {
  if (isCollection) {
    const { encoding, expiries } = decodeHead(decodeEnvelope(value).head);
    return expiries && encoding === 'listpack' ? 'listpackex' : encoding;
  }
  if (excerpt !== undefined) return 'raw';
  // Redis stores a value as a number if it is a canonical integer.
  if (integer64(value) !== undefined) return 'int';
  return value.length <= EMBEDDED_BYTES_MAX ? 'embstr' : 'raw';
}

export const OBJECT_COMMANDS = commandGroup('generic', [
  {
    ...CONTAINER,
    name: 'object',
    summary: 'Inspects how a value is stored.',
    since: '2.2.3',
    subcommands: [
      objectRow(
        {
          name: 'encoding',
          traits: { ...KEY_INSPECTION, order: 'plain-subcommand' },
          summary: 'Returns the encoding that Redis would use for the value.',
          since: '2.2.3',
        },
        ({ live }) => encodingOf(live),
      ),
      objectRow(
        {
          name: 'freq',
          traits: { ...KEY_INSPECTION, order: 'unsequenced', dependsOn: 'eviction-policy' },
          summary: 'Returns the logarithmic access counter under an LFU policy.',
          since: '4.0.0',
        },
        async ({ policy, accesses }) =>
          policy.endsWith('lfu') ? (await accesses()).frequency : NOT_LFU,
      ),
      objectRow(
        {
          name: 'idletime',
          traits: { ...KEY_INSPECTION, order: 'unsequenced', dependsOn: 'eviction-policy' },
          summary: 'Returns the seconds since the last access under an LRU policy, otherwise 0.',
          since: '2.2.3',
        },
        async ({ policy, accesses }) => {
          if (policy.endsWith('lfu')) return IS_LFU;
          return policy.endsWith('lru') ? Math.floor((await accesses()).idleMs / 1000) : 0;
        },
      ),
      objectRow(
        {
          name: 'refcount',
          traits: { ...KEY_INSPECTION, order: 'plain-subcommand' },
          summary: 'Returns 1.',
          since: '2.2.3',
        },
        () => 1,
      ),
    ],
  },
]);

/** Overhead of an object besides its key and value: its context, memtable entry and header. */
const OBJECT_OVERHEAD_BYTES = 56;

/** The subcommand of the server's command MEMORY that has a key. */
export const MEMORY_USAGE: Row = {
  name: 'usage',
  arity: -3,
  flags: 'readonly',
  keys: { ...oneKey('RO'), first: 2, last: 2 },
  traits: { ...KEY_INSPECTION, order: 'plain-subcommand' },
  since: '4.0.0',
  syntax: 'key [SAMPLES count]',
  summary: 'Estimates the size in bytes of one replica of a key.',
  async run(call) {
    const [, , key, option, count] = call.args as readonly [Buffer, Buffer, Buffer, ...Buffer[]];
    if (option !== undefined) {
      const isSamples = /^samples$/i.test(option.toString('latin1'));
      const samples = count && integer64(count);
      if (!isSamples || samples === undefined || samples < 0n) return SYNTAX_ERROR;
      if (call.args.length > 5) return SYNTAX_ERROR;
    }
    const read = await new KeyAccess(call, 'none').read(key, WITHOUT_BYTES);
    if (read.kind === 'missing') return null;
    if (read.kind !== 'found') return readFailedReply(read);
    const values = read.values.reduce((sum, live) => sum + sizeOfValue(live), 0);
    return key.length + values + OBJECT_OVERHEAD_BYTES;
  },
};
