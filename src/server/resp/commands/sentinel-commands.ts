// SENTINEL and ROLE, for clients that find their server through Redis Sentinel. The cluster is the
// master of any name (sentinel/sentinel.ts).

import { joinAddress } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { CONTAINER, NO_KEYS } from '../../../redis/commands/command.ts';
import { error, map, type Reply, simple } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS_NO_SCRIPT } from '../../../redis/commands/trait-families.ts';
import {
  type ClientCall,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import { LEARNED_NAMES_MAX } from '../../../redis/services/sentinel/sentinel.ts';
import type { Instance, SentinelView } from '../../../redis/services/sentinel/sentinel-view.ts';
import { describeRole, findEndpoint, findMasterEndpoint } from './role-replies.ts';

type Fields = readonly (readonly [name: string, value: string | number | Buffer])[];

/** Most clients ask the next sentinel after this error, but take nil for a wrong name. */
const NO_MASTER = error(
  'IDONTKNOW this node is starting, or reaches too few other nodes to name a master: ask another ' +
    'sentinel [NOT_ENOUGH_REPLICAS]',
);
const UNKNOWN_NAME = error(
  `ERR No such master with that name (A cluster learns up to ${LEARNED_NAMES_MAX} names of up to ` +
    '256 bytes without spaces. Use a name of --sentinel-names.) [BAD_OPTION]',
);

/**
 * Closes the connection instead of replying, because no reply suits all clients: redis-rb 4 raises
 * every error, and Predis raises nil. redis-rb reconnects for each question, which the Sentinel
 * port already prevents.
 */
function sendToNextSentinel({ session, transaction }: ClientCall): Reply {
  if (session.role === 'sentinel' || session.isHttp || transaction !== undefined) return NO_MASTER;
  session.isQuitting = true;
  return { kind: 'silence' };
}

/** As in Redis Sentinel, numbers are sent as strings. Some clients rely on the order of fields. */
function encodeFields(fields: Fields): Reply {
  return map(fields.map(([key, value]) => [key, Buffer.isBuffer(value) ? value : `${value}`]));
}

function describeMaster(call: ClientCall, name: string | Buffer): Reply {
  const { view } = call.server.sentinel;
  const { host, port } = findMasterEndpoint(call);
  const otherSentinels = view?.sentinels.length ?? 0;
  return encodeFields([
    ['name', name],
    ['ip', host],
    ['port', port],
    ['runid', view?.master.id ?? ''],
    ['flags', view === undefined ? 's_down,o_down,master' : 'master'],
    ['role-reported', 'master'],
    ['config-epoch', view?.master.failoverEpoch ?? 0],
    ['num-slaves', view?.replicas.length ?? 0],
    ['num-other-sentinels', otherSentinels],
    ['quorum', Math.floor((otherSentinels + 1) / 2) + 1],
  ]);
}

function listInstanceFields(call: ClientCall, { address, id, isUp, role }: Instance): Fields {
  const { host, port } = findEndpoint(call, address);
  return [
    ['name', role === 'slave' ? joinAddress(host, port) : id],
    ['ip', host],
    ['port', port],
    ['runid', id],
    ['flags', isUp ? role : `s_down,${role},disconnected`],
  ];
}

/**
 * Predis fails at a replica whose ROLE is `master`, but reads from the master if all replicas are
 * disconnected. It takes the fifth field for the flags, whereas the clients that can read from a
 * Redis port find the flags by their name.
 */
function hideFromPredis(fields: Fields): Fields {
  return fields.toSpliced(4, 0, ['replica-port-status', 'disconnected']);
}

function describeReplica(call: ClientCall, replica: Instance): Reply {
  const { host, port } = findMasterEndpoint(call);
  const fields = listInstanceFields(call, replica);
  const isRedisPort = call.server.sentinel.view?.listsRedisPorts === true;
  return encodeFields([
    ...(isRedisPort ? hideFromPredis(fields) : fields),
    ['role-reported', 'slave'],
    ['master-link-down-time', 0],
    ['master-link-status', replica.isUp ? 'ok' : 'err'],
    ['master-host', host],
    ['master-port', port],
    ['slave-priority', 100],
    ['slave-repl-offset', 0],
  ]);
}

interface Subcommand extends Pick<ServerRow, 'summary' | 'syntax'> {
  /** The name in Redis, and the synonyms in Redis or Valkey. */
  readonly names: readonly string[];
  reply(call: ClientCall, view: SentinelView | undefined): Reply;
}

const SUBCOMMANDS: readonly Subcommand[] = [
  {
    names: ['get-master-addr-by-name', 'get-primary-addr-by-name'],
    syntax: 'master-name',
    summary: 'Returns the host and port of the node to connect to.',
    reply(call, view) {
      if (view === undefined) return sendToNextSentinel(call);
      const { host, port } = findMasterEndpoint(call);
      return [host, String(port)];
    },
  },
  {
    names: ['master', 'primary'],
    syntax: 'master-name',
    summary: 'Describes the node to connect to.',
    /** node-redis asks the next sentinel after an error, but not after a master that is down. */
    reply: (call, view) => (view ? describeMaster(call, call.args[2] as Buffer) : NO_MASTER),
  },
  {
    names: ['masters', 'primaries'],
    summary: 'Describes the node to connect to, once for each configured name.',
    /** redis-py asks the next sentinel after a master that is down, but not after an error. */
    reply: (call) => call.server.sentinel.names.map((name) => describeMaster(call, name)),
  },
  {
    names: ['replicas', 'slaves'],
    syntax: 'master-name',
    summary: 'Describes the machines other than the master as replicas.',
    reply(call, view) {
      if (view === undefined) return sendToNextSentinel(call);
      return view.replicas.map((each) => describeReplica(call, each));
    },
  },
  {
    names: ['sentinels'],
    syntax: 'master-name',
    summary: 'Describes the other machines as sentinels.',
    /** Predis replaces its list with this reply, so a node without a quorum must give it too. */
    reply(call) {
      const sentinels = call.server.sentinel.listOtherSentinels();
      return sentinels.map((each) => encodeFields(listInstanceFields(call, each)));
    },
  },
  {
    names: ['ckquorum'],
    syntax: 'master-name',
    summary: 'Checks that this node can name a master.',
    reply(_, view) {
      if (view === undefined) return NO_MASTER;
      return simple(`OK ${view.sentinels.filter(({ isUp }) => isUp).length + 1} usable Sentinels.`);
    },
  },
  {
    names: ['myid'],
    summary: 'Returns the id of this sentinel.',
    reply: ({ store }, view) => view?.own.id ?? store.cluster.status().self,
  },
];

function runSubcommand(call: ClientCall, reply: Subcommand['reply']): MaybePromise<Reply> {
  const { sentinel } = call.server;
  const name = call.args[2]?.toString('latin1');
  if (name !== undefined && !sentinel.learnName(name)) return UNKNOWN_NAME;
  if (call.session.role !== 'sentinel') sentinel.announceOnRedisPort();
  return thenOrNow(sentinel.fetchView(), (view) => reply(call, view));
}

/**
 * Redis Sentinel has users of its own, and counts these commands as @admin. Here an application
 * sends them with its own user, and they reveal no more than CLUSTER NODES.
 */
function rowsOf({ names, reply, summary, syntax }: Subcommand): ServerRow[] {
  return names.map((name) => ({
    name,
    arity: syntax === undefined ? 2 : 3,
    flags: 'noscript loading stale',
    keys: NO_KEYS,
    traits: { ...KEYLESS_NO_SCRIPT, isOnSentinelPort: true },
    categories: '@slow @connection',
    syntax,
    summary,
    since: '2.8.4',
    complexity: 'O(N) for N nodes',
    run: (call) => runSubcommand(call, reply),
  }));
}

export const SENTINEL_COMMANDS = [
  ...serverCommands('sentinel', [
    {
      ...CONTAINER,
      name: 'sentinel',
      traits: { ...CONTAINER.traits, isOnSentinelPort: true },
      summary: 'Describes the cluster to clients that are configured for Redis Sentinel.',
      since: '2.8.4',
      subcommands: SUBCOMMANDS.flatMap(rowsOf),
    },
  ]),
  ...serverCommands('server', [
    {
      name: 'role',
      arity: 1,
      flags: 'noscript loading stale fast',
      keys: NO_KEYS,
      traits: { ...KEYLESS_NO_SCRIPT, isOnSentinelPort: true },
      categories: '@admin @fast @dangerous',
      summary: 'Returns the role of the port: master, slave or sentinel.',
      since: '2.8.12',
      run: describeRole,
    },
  ]),
];
