// KV.GET, KV.PUT, KV.DEL and KV.EXPLAIN give access to what GET, SET and DEL cannot express: all
// siblings of a key, the context to send with the next write, conditions, consistency levels, and a
// receipt that names the nodes that hold a write.
//
//   KV.GET key [R l] [AFTER c]                           → values, expiries, context, receipt
//   KV.PUT key value [CONTEXT c] [IF i] [W l] [TTL ms]   → applied, context, receipt
//   KV.DEL key [CONTEXT c] [IF i] [W l]                  → applied, context, receipt
//
// - R and W: a number of replicas, or one, quorum, local-quorum, each-quorum, all.
// - AFTER: the result must be at least as new as context c. Sessions use it.
// - Instead of TTL, KV.PUT accepts PXAT with a Unix time in milliseconds.
// - IF: `absent`, `present`, or `unchanged` since the context was read. An expiry is a change.
//
// In a keyspace with a merge function, KV.GET returns the merged value and the number of siblings
// (merged-from). If the merge failed, it returns all siblings and the reason (merge-failed).
// Replies are maps in RESP3 and flat arrays of names and values in RESP2.

import { printable } from '../../../base/byte-text.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { integer64 } from '../../../base/integer64.ts';
import type { Store } from '../../../cluster/node/store.ts';
import { decodeClientContext } from '../../../dynamo/causality/context.ts';
import type { VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { ConsistencyLevel } from '../../../dynamo/protocol/consistency-level.ts';
import {
  describeValidLevels,
  parseConsistencyLevel,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import {
  type Change,
  type Condition,
  countValues,
  type GetOutcome,
  type MergeReport,
  type Receipt,
  usableValueCount,
  type WriteOutcome,
} from '../../../dynamo/protocol/request.ts';
import { holdsCollection, KeyAccess } from '../../../redis/commands/access/key-access.ts';
import { hasWord } from '../../../redis/commands/arguments.ts';
import { oneKey } from '../../../redis/commands/key-specs.ts';
import {
  isFailedWrite,
  readFailedReply,
  replyOf,
  SYNTAX_ERROR,
  WRONG_TYPE,
  writeFailedReply,
} from '../../../redis/commands/replies/error-replies.ts';
import { map, type Reply } from '../../../redis/commands/replies/reply.ts';
import type { Order, RowTraits } from '../../../redis/commands/traits.ts';
import { type ClientCall, serverCommands } from '../../../redis/server-state/client-call.ts';
import { dataCenterCounts, formatExplanation } from '../../reports/explanation-text.ts';
import { formatContext } from '../client-contexts.ts';

/** These commands need the dots of writes, which a transaction does not have before its commit. */
const VERSIONED: RowTraits = {
  path: 'node',
  order: 'unsequenced',
  touchesKeys: true,
  inTransaction: 'refused',
  inScript: 'unsupported',
};

const CONDITIONS: readonly Condition[] = ['absent', 'present', 'unchanged'];
/** Maximum TTL: 100 years. A larger number is a mistake, such as a Unix time. */
export const TTL_MS_MAX = 100 * 365 * 86_400_000;
const PXAT_MS_MAX = Number.MAX_SAFE_INTEGER;

export const KV_COMMANDS = serverCommands('kvorum', [
  {
    name: 'kv.get',
    arity: -2,
    flags: 'readonly fast',
    keys: oneKey('RO access'),
    traits: { ...VERSIONED, redisEquivalent: 'get', fastPath: 'versioned-read' },
    syntax: 'key [R answers | level] [AFTER context]',
    summary: 'Returns all values of a key, and the context with which to replace them.',
    since: '0.1.0',
    async run(call) {
      const { keyspace } = call.session;
      const options = parseOptions(call, 2, ['R', 'AFTER']);
      if ('refused' in options) return options.refused;
      const { level: r, context: after } = options;
      const outcome = await new KeyAccess(call).read(call.args[1] as Buffer, { r, after });
      return readReply(call.store, keyspace, outcome);
    },
  },
  {
    name: 'kv.put',
    arity: -3,
    flags: 'write denyoom',
    keys: oneKey('RW update'),
    traits: {
      ...VERSIONED,
      order: orderOfPut,
      touchesKeys: false,
      redisEquivalent: 'set',
      fastPath: 'versioned-write',
    },
    syntax:
      'key value [CONTEXT context] [IF absent | present | unchanged] [W copies | level] ' +
      '[TTL milliseconds | PXAT unix-time-milliseconds]',
    summary: 'Writes a value that replaces the versions that the writer has seen.',
    since: '0.1.0',
    async run(call) {
      const options = parseOptions(call, 3, ['CONTEXT', 'IF', 'W', 'TTL', 'PXAT']);
      if ('refused' in options) return options.refused;
      const { expiresAt = 'default' } = options;
      return write(call, { kind: 'put', value: call.args[2] as Buffer, expiresAt }, options);
    },
  },
  {
    name: 'kv.del',
    arity: -2,
    flags: 'write',
    keys: oneKey('RW delete'),
    traits: { ...VERSIONED, order: 'conditional', redisEquivalent: 'del' },
    syntax: 'key [CONTEXT context] [IF present | unchanged] [W copies | level]',
    summary: 'Deletes the versions of a key that the writer has seen.',
    since: '0.1.0',
    async run(call) {
      const options = parseOptions(call, 2, ['CONTEXT', 'IF', 'W']);
      return 'refused' in options ? options.refused : write(call, { kind: 'delete' }, options);
    },
  },
  {
    name: 'kv.explain',
    arity: 2,
    flags: 'readonly',
    keys: oneKey('RO access'),
    traits: { ...VERSIONED, redisEquivalent: 'get' },
    syntax: 'key',
    summary: 'Shows the state of a key on each replica and explains the result of a read.',
    since: '0.1.0',
    async run({ args, session, store }) {
      const explanation = await store.explain(session.keyspace, args[1] as Buffer);
      return { kind: 'verbatim', text: formatExplanation(explanation) };
    },
  },
]);

async function write(call: ClientCall, change: Change, options: KvOptions): Promise<Reply> {
  const { keyspace } = call.session;
  const { context, condition, level: w } = options;
  const count = condition === 'unchanged' ? options.valueCount : undefined;
  const valueCount = usableValueCount(call.store.servers, count);
  const key = call.args[1] as Buffer;
  const outcome = await new KeyAccess(call).write(key, change, {
    context,
    condition,
    valueCount,
    w,
  });
  return writeReply(call.store, keyspace, outcome, change.kind);
}

/** Builds the reply to KV.GET. */
export function readReply(store: Store, keyspace: KeyspaceNumber, outcome: GetOutcome): Reply {
  if (outcome.kind === 'no-answer') return readFailedReply(outcome);
  if (holdsCollection(outcome)) return WRONG_TYPE;
  const values =
    outcome.kind === 'found' ? outcome.values.filter((each) => !each.isCollection) : [];
  const version = { context: outcome.context, valueCount: countValues(outcome) };
  return map([
    ['values', values.map(({ value }) => value)],
    ['expiries', values.map(({ expiresAt }) => expiresAt)],
    ['context', formatContext(store, keyspace, version)],
    ...receiptFields(store, outcome.receipt),
    ...mergeFields(outcome.kind === 'found' ? outcome.merge : undefined),
  ]);
}

/** Builds the reply to KV.PUT and KV.DEL. */
export function writeReply(
  store: Store,
  keyspace: KeyspaceNumber,
  outcome: WriteOutcome,
  change: Change['kind'],
): Reply {
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  // The condition did not hold, or there was no value to delete.
  if (outcome.kind === 'condition-failed') return map([['applied', 0]]);
  const version = { context: outcome.context, valueCount: change === 'delete' ? 0 : 1 };
  return map([
    ['applied', 1],
    ['context', formatContext(store, keyspace, version)],
    ...receiptFields(store, outcome.receipt),
  ]);
}

/** Returns the receipt of a request as the last fields of a reply. */
export function receiptFields(store: Store, receipt: Receipt): (readonly [Reply, Reply])[] {
  const { nodes, fallbacks, durability, epoch, token } = receipt;
  return [
    ['nodes', nodes.map((id) => store.cluster.nodeName(id))],
    ['fallbacks', fallbacks.map((id) => store.cluster.nodeName(id))],
    ['durability', durability],
    ['epoch', epoch],
    ['data-centers', map(Object.entries(dataCenterCounts(store, receipt)))],
    ...(token === undefined ? [] : [['token', token] as const]),
  ];
}

/** Returns the reply fields that report a merge; empty unless a merge function was applied. */
function mergeFields(merge: MergeReport | undefined): (readonly [Reply, Reply])[] {
  if (merge === undefined) return [];
  if (merge.kind === 'merged') return [['merged-from', merge.siblingsCount]];
  return [['merge-failed', merge.why]];
}

type KvOption = 'R' | 'W' | 'TTL' | 'PXAT' | 'CONTEXT' | 'IF' | 'AFTER';

interface KvOptions {
  readonly level: ConsistencyLevel | undefined;
  readonly context?: VersionVector;
  readonly valueCount?: number;
  readonly condition: Condition | undefined;
  readonly expiresAt: number | undefined;
}

/**
 * Parses the options of a KV command from argument `from` on. They may come in any order and letter
 * case; each may occur once and takes one argument. Throws BAD_CONTEXT.
 */
function parseOptions(
  { args, session, store }: ClientCall,
  from: number,
  allowed: readonly KvOption[],
): KvOptions | { readonly refused: Reply } {
  const words: Partial<Record<KvOption, Buffer>> = {};
  for (let at = from; at < args.length; at += 2) {
    const typed = (args[at] as Buffer).toString('latin1');
    const name = allowed.find((each) => each === typed.toUpperCase());
    if (name === undefined) {
      return badOption(`unknown option '${printable(typed)}', expected ${allowed.join(', ')}`);
    }
    if (at + 1 === args.length || words[name] !== undefined) return { refused: SYNTAX_ERROR };
    words[name] = args[at + 1];
  }
  const { R, W, TTL, PXAT, IF, CONTEXT, AFTER } = words;
  const ttlMs = TTL && parsePositive(TTL, TTL_MS_MAX);
  if (TTL && !ttlMs) return badOption(`TTL must be an integer from 1 to ${TTL_MS_MAX}`);
  const atMs = PXAT && parsePositive(PXAT, PXAT_MS_MAX);
  if (PXAT && !atMs) return badOption(`PXAT must be an integer from 1 to ${PXAT_MS_MAX}`);
  if (TTL && PXAT) return { refused: SYNTAX_ERROR };
  const levelWord = R ?? W;
  const level = levelWord && parseConsistencyLevel(levelWord.toString('latin1'));
  if (levelWord && level === undefined) return badOption(describeValidLevels(R ? 'R' : 'W'));
  const condition = IF && CONDITIONS.find((each) => each === IF.toString('latin1').toLowerCase());
  if (IF && !condition) return badOption('IF must be absent, present or unchanged');
  const contextWord = CONTEXT ?? AFTER;
  const seen = contextWord && decodeClientContext(contextWord.toString('latin1'), session.keyspace);
  return { level, ...seen, condition, expiresAt: ttlMs ? store.wallMs() + ttlMs : atMs };
}

/** Returns undefined unless the word is an integer from 1 to `maximum`. */
function parsePositive(word: Buffer, maximum: number): number | undefined {
  const value = integer64(word);
  return value !== undefined && value >= 1n && value <= maximum ? Number(value) : undefined;
}

function badOption(rule: string): { readonly refused: Reply } {
  return { refused: replyOf('BAD_OPTION', rule) };
}

function orderOfPut(args: readonly Buffer[]): Order {
  return hasWord(args, 'if', 3) ? 'conditional' : 'unsequenced';
}
