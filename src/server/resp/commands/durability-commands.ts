// The commands with which clients of Redis make sure that their writes are safe. WAIT and WAITAOF
// count the nodes that have the last write. Kvorum writes no snapshot and no append-only file, so
// the commands that ask for these files fail: a tool would otherwise copy a file that is not there.

import { integer64 } from '../../../base/integer64.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { NO_KEYS } from '../../../redis/commands/command.ts';
import { NOT_AN_INTEGER } from '../../../redis/commands/replies/error-replies.ts';
import { error, type Reply } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS, KEYLESS_NO_SCRIPT, STANDALONE } from '../../../redis/commands/trait-families.ts';
import type { RowTraits } from '../../../redis/commands/traits.ts';
import {
  type ClientCall,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';

const REPLICA_WAIT: RowTraits = {
  ...KEYLESS,
  order: 'barrier',
  inScript: 'allowed',
  isSlowByRequest: true,
};

const BACKUP = 'for a copy of the data, run `kvorum backup`';
const NOT_SYNCED = 'a keyspace with durability = "interval" acknowledges writes before it syncs';
const WAITS = { flags: 'blocking', tips: 'request_policy:all_shards response_policy:agg_min' };

function fileRow(
  row: Pick<ServerRow, 'name' | 'arity' | 'traits' | 'syntax'>,
  file: string,
): ServerRow {
  const refusal = error(
    `ERR Kvorum makes no ${file}, because it stores each write on disk as it happens: ${BACKUP}`,
  );
  return {
    ...row,
    flags: `admin noscript no_async_loading${row.name === 'save' ? ' no_multi' : ''}`,
    keys: NO_KEYS,
    summary: `Always fails, because Kvorum makes no ${file}.`,
    since: '1.0.0',
    run: () => refusal,
  };
}

export const DURABILITY_COMMANDS = [
  ...serverCommands('server', [
    fileRow({ name: 'save', arity: 1, traits: STANDALONE }, 'RDB file'),
    fileRow(
      { name: 'bgsave', arity: -1, traits: STANDALONE, syntax: '[SCHEDULE | CANCEL]' },
      'RDB file',
    ),
    fileRow(
      {
        name: 'bgrewriteaof',
        arity: 1,
        traits: { ...KEYLESS_NO_SCRIPT, inTransaction: 'refused' },
      },
      'append-only file',
    ),
    {
      name: 'lastsave',
      arity: 1,
      flags: 'loading stale fast',
      keys: NO_KEYS,
      traits: KEYLESS,
      categories: '@admin @fast @dangerous',
      tips: 'nondeterministic_output',
      summary: 'Returns the current Unix time, because every acknowledged write is on disk.',
      since: '1.0.0',
      run({ server, store }) {
        const isSynced = store.keyspaces.every(({ durability }) => durability === 'fsync');
        if (isSynced) return Math.floor(server.clock.wallMs() / 1000);
        return error(`ERR there is no time of a last save, because ${NOT_SYNCED}: ${BACKUP}`);
      },
    },
  ]),
  ...serverCommands('generic', [
    {
      ...WAITS,
      name: 'wait',
      arity: 3,
      keys: NO_KEYS,
      traits: REPLICA_WAIT,
      categories: '@slow @connection',
      syntax: 'numreplicas timeout',
      summary: 'Waits until this many additional nodes have the last write of this connection.',
      since: '3.0.0',
      run(call) {
        const replicas = integer64(call.args[1]);
        return replicas === undefined ? NOT_AN_INTEGER : awaitReplicas(call, replicas);
      },
    },
    {
      ...WAITS,
      name: 'waitaof',
      arity: 4,
      keys: NO_KEYS,
      traits: REPLICA_WAIT,
      categories: '@slow @blocking @connection',
      syntax: 'numlocal numreplicas timeout',
      summary: 'Waits until one node and this many additional nodes have synced the last write.',
      since: '7.2.0',
      run: awaitSyncs,
    },
  ]),
];

/**
 * The first node that has a write takes the place of the local disk of Redis. That count covers all
 * writes of the connection. The other nodes are counted for the last write, as by WAIT.
 */
function awaitSyncs(call: ClientCall): MaybePromise<Reply> {
  const local = integer64(call.args[1]);
  const replicas = integer64(call.args[2]) ?? -1n;
  if (local === undefined) return NOT_AN_INTEGER;
  if (local !== 0n && local !== 1n) {
    return error('ERR value is out of range, value must between 0 and 1');
  }
  if (replicas < 0n) return error('ERR value is out of range, must be positive');
  const isInScript = call.script !== undefined;
  if (!isInScript && call.session.hasUnsyncedWrite) {
    return error(`ERR WAITAOF cannot tell when earlier writes are on disk, because ${NOT_SYNCED}`);
  }
  return thenOrNow(awaitReplicas(call, replicas), (count) => {
    return typeof count === 'number' ? [isInScript ? 0 : 1, count] : count;
  });
}

/**
 * Returns how many nodes, besides the first, have this connection's last write. It waits until
 * `replicas` nodes do, no further primary is about to store it, or the timeout in the last argument
 * expires. With a timeout of 0, the deadline of a request applies.
 */
function awaitReplicas(call: ClientCall, replicas: bigint): MaybePromise<Reply> {
  const timeoutMs = integer64(call.args.at(-1));
  if (timeoutMs === undefined) return error('ERR timeout is not an integer or out of range');
  if (timeoutMs < 0n) return error('ERR timeout is negative');
  // A script never waits, and no node has its writes before it has ended.
  return call.script === undefined ? countReplicas(call, { replicas, timeoutMs }) : 0;
}

async function countReplicas(
  call: ClientCall,
  { replicas, timeoutMs }: { readonly replicas: bigint; readonly timeoutMs: bigint },
): Promise<number> {
  const { server, session, store } = call;
  const receipt = session.lastReceipt;
  if (receipt === undefined) return countPossibleReplicas(call);
  if (receipt.nodes.length - 1 >= replicas) return receipt.nodes.length - 1;
  const limitMs = timeoutMs === 0n ? undefined : capTimerMs(timeoutMs);
  const startMs = server.clock.monotonicMs();
  await new Promise<void>((resolve) => {
    const timer = limitMs === undefined ? undefined : server.clock.after(limitMs, () => resolve());
    receipt.settled.then(() => {
      timer?.cancel();
      resolve();
    });
  });
  const leftMs = limitMs && limitMs - (server.clock.monotonicMs() - startMs);
  if (leftMs !== undefined && leftMs <= 0) return receipt.nodes.length - 1;
  const counts = (receipt.groups ?? [receipt]).map((each) => {
    return store.transactions.countCopies({
      receipt: each,
      needed: Number(replicas) + 1,
      timeoutMs: leftMs,
      isCancelled: () => session.isClosed,
    });
  });
  return Math.min(...(await Promise.all(counts))) - 1;
}

/** Returns how many replicas, besides the first, a write could have. Each needs its own host. */
function countPossibleReplicas({ keyspace, store }: ClientCall): number {
  const liveMembers = store.cluster.status().members.filter(({ isAlive }) => isAlive);
  const hosts = new Set(liveMembers.map(({ host }) => host));
  const copies = store.keyspaces.find(({ number }) => number === keyspace)?.n ?? 1;
  return Math.min(hosts.size, copies) - 1;
}

/** Caps a delay, because Node.js timers accept at most 2^31 − 1 milliseconds. */
function capTimerMs(ms: bigint): number {
  return Math.min(Number(ms), 2 ** 31 - 1);
}
