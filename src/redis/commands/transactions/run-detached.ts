// Runs a data command outside of a node, on keys that the caller stores. `kvorum import`
// replays append-only files in this way, so that each command has only one implementation.
//
// The surroundings implement all that a handler may use, so the compiler reports a new member of
// their interfaces. A member that needs a node fails an assertion.

import { assert } from '../../../base/assert.ts';
import { LOG } from '../../../dynamo/causality/position.ts';
import { EMPTY_VECTOR } from '../../../dynamo/causality/version-vector.ts';
import type { Execution, StoredPages } from '../../../dynamo/protocol/execution.ts';
import { DEFAULT_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import type { LiveValue, WriteOk, WriteRequest } from '../../../dynamo/protocol/request.ts';
import { Rights } from '../../../parts/access/rights.ts';
import { OPEN_USER } from '../../../parts/access/user.ts';
import { DEFAULT_ENCODING_LIMITS } from '../../../parts/datatypes/encoding-limits.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import { HeadCache } from '../../../parts/datatypes/head-cache.ts';
import type { Caller, Environment, Transaction, TransactionKeys } from '../call.ts';
import type { Command } from '../command.ts';
import { catalogOf } from '../permissions.ts';
import type { Reply } from '../replies/reply.ts';
import { ReplySize } from '../replies/reply-size.ts';
import { Journal, NO_EFFECTS } from './journal.ts';

export interface DetachedKeys {
  readonly nowMs: number;
  get(key: Buffer): Pick<LiveValue, 'value' | 'expiresAt' | 'isCollection'> | undefined;
  /** Returns whether the key has changed. */
  write(request: WriteRequest): boolean;
  pagesOf(id: CollectionId): StoredPages;
}

const ENVIRONMENT: Environment = {
  clock: {
    // With this clock no time slice ends, so no handler pauses.
    monotonicMs: () => 0,
    wallMs: needsNode,
    wallUs: needsNode,
    busyMs: needsNode,
    cpuMs: needsNode,
    after: needsNode,
    about: needsNode,
    atTickEnd: needsNode,
    afterPoll: needsNode,
    afterNextPoll: needsNode,
    afterPromiseJobs: needsNode,
  },
  random: { u32: needsNode, bytes: needsNode },
  commands: { find: needsNode, named: needsNode },
  settings: { encodingLimits: DEFAULT_ENCODING_LIMITS },
  isSingleSlot: false,
  timeLeadMs: 0,
  limits: {
    keyBytesMax: Number.POSITIVE_INFINITY,
    valueBytesMax: Number.POSITIVE_INFINITY,
    inFlightMax: 1,
    silentWaitMsMax: 0,
  },
  get scripts() {
    return needsNode();
  },
  get work() {
    return needsNode();
  },
  get lastDocument() {
    return needsNode();
  },
  get node() {
    return needsNode();
  },
};

const CALLER: Caller = {
  protocol: 2,
  account: {
    user: OPEN_USER,
    rights: new Rights(OPEN_USER, catalogOf([])),
    mayAll: true,
  },
  isHttp: false,
  isNoTouch: false,
};

/** Detached keys have neither versions nor replicas, so all writes have this outcome. */
const WRITTEN: WriteOk = {
  kind: 'ok',
  dot: { actor: LOG, counter: 0 },
  context: EMPTY_VECTOR,
  previous: undefined,
  receipt: { nodes: [], fallbacks: [], durability: 'fsync', epoch: 0, settled: Promise.resolve() },
};

/**
 * The command must need nothing but the keys of one keyspace, and its arity must have been checked.
 * A write reports no previous value, so the reply only shows whether the command has failed.
 */
export function runDetached(command: Command, args: readonly Buffer[], keys: DetachedKeys): Reply {
  assert(command.run !== undefined, 'a detached command has a handler');
  const transaction = createTransaction(createExecution(keys));
  const reply = command.run({
    command,
    args,
    keyspace: DEFAULT_KEYSPACE.number,
    keys: transaction.keys,
    effects: transaction.journal,
    caller: CALLER,
    environment: ENVIRONMENT,
    isTracked: false,
    transaction,
    script: undefined,
  });
  assert(!(reply instanceof Promise), 'a detached command is synchronous');
  return reply;
}

function createExecution(keys: DetachedKeys): Execution {
  const { context, dot, receipt } = WRITTEN;
  const peek = (key: Buffer): LiveValue | undefined => {
    const found = keys.get(key);
    if (found === undefined) return undefined;
    const { expiresAt, isCollection, value } = found;
    return { value, expiresAt, dot, time: 0, isCollection };
  };
  return {
    keyspace: DEFAULT_KEYSPACE,
    nowMs: keys.nowMs,
    heads: new HeadCache(),
    isIncomplete: false,
    laterCommandCount: 0,
    hasRefusedSlot: false,
    pagesOf: (_, id) => keys.pagesOf(id),
    peek,
    get(key) {
      const live = peek(key);
      if (live === undefined) return { kind: 'missing', context, receipt };
      return { kind: 'found', context, receipt, values: [live] };
    },
    write(request) {
      return keys.write(request) ? WRITTEN : { kind: 'condition-failed', previous: undefined };
    },
    refusalOf: doNothing,
    load: doNothing,
    hadKey: needsNode,
    requireLargeTransaction: needsNode,
    awaitRunningCommands: needsNode,
    undo: needsNode,
    decline: needsNode,
  };
}

function createTransaction(execution: Execution): Transaction {
  const keys: TransactionKeys = {
    isIncomplete: false,
    nowMs: () => execution.nowMs,
    get: ({ key }) => execution.get(key),
    write: (request) => execution.write(request),
    onLeader: () => execution,
    view: () => execution,
    refusalOf: doNothing,
    savepoint: doNothing,
    prepare: doNothing,
  };
  return {
    slot: undefined,
    database: DEFAULT_KEYSPACE.number,
    keys,
    journal: new Journal(NO_EFFECTS),
    replySize: new ReplySize(),
    mayWait: true,
    isOutOfMemory: false,
    seed: 0,
    blocking: undefined,
    checkActive: doNothing,
    beginCommand: doNothing,
    runServerCommand: needsNode,
  };
}

function doNothing(): undefined {}

function needsNode(): never {
  assert(false, 'a detached command needs only its keys');
}
