// SENTINEL and ROLE, for clients that find their server through Redis Sentinel. The cluster is the
// master of any name, and the other nodes are its replicas and its other sentinels
// (notify/sentinel.ts).

import { joinAddress } from '../../../base/ids.ts';
import { replyOf } from '../../../commands/replies/error-replies.ts';
import { map, type Reply, simple } from '../../../commands/replies/reply.ts';
import type { ClusterStatus, MemberStatus } from '../../../node/store.ts';
import { findMaster } from '../notify/sentinel.ts';
import { type ClientCall, type ServerRow, serverCommands } from '../session/client-call.ts';
import { clientEndpoint } from './cluster-commands.ts';

type Fields = readonly (readonly [name: string, value: string | number | Buffer])[];

const NO_MASTER = replyOf(
  'NOT_ENOUGH_REPLICAS',
  '(this node reaches too few other nodes to name a master; ask another sentinel)',
);

/** The cluster as the caller of a SENTINEL command sees it. */
class SentinelView {
  readonly status: ClusterStatus;
  readonly master: MemberStatus | undefined;
  readonly #localAddress: string;

  constructor({ server, session, store }: ClientCall) {
    server.sentinel.isUsed = true;
    // The announcements must begin with the master that this client is about to learn.
    server.sentinel.announceChange();
    this.status = store.cluster.status();
    this.master = findMaster(this.status);
    this.#localAddress = session.localAddress;
  }

  endpointOf(member: MemberStatus) {
    return clientEndpoint(member, this.#localAddress);
  }

  /** Without a master, this node is described as a master that is down. */
  describeMaster(name: string | Buffer): Reply {
    const { epoch, members, self } = this.status;
    const member = this.master ?? members.find(({ id }) => id === self);
    if (member === undefined) return NO_MASTER;
    const flags = this.master === undefined ? 's_down,o_down,master' : 'master';
    return this.#describe(member, name, flags, [
      ['role-reported', 'master'],
      ['config-epoch', epoch],
      ['num-slaves', members.length - 1],
      ['num-other-sentinels', members.length - 1],
      ['quorum', Math.floor(members.length / 2) + 1],
    ]);
  }

  describeReplicas(): Reply {
    if (this.master === undefined) return [];
    const { host, port } = this.endpointOf(this.master);
    return this.#describeOthers(this.master.id, 'slave', [
      ['role-reported', 'slave'],
      ['master-link-down-time', 0],
      ['master-link-status', 'ok'],
      ['master-host', host],
      ['master-port', port],
      ['slave-priority', 100],
      ['slave-repl-offset', 0],
    ]);
  }

  describeSentinels(): Reply {
    return this.#describeOthers(this.status.self, 'sentinel', []);
  }

  #describeOthers(exceptId: string, role: 'slave' | 'sentinel', fields: Fields): Reply {
    const others = this.status.members.filter(({ id }) => id !== exceptId);
    return others.map((member) => {
      const { host, port } = this.endpointOf(member);
      const name = role === 'slave' ? joinAddress(host, port) : member.id;
      const flags = member.isAlive ? role : `s_down,${role},disconnected`;
      return this.#describe(member, name, flags, fields);
    });
  }

  /** As in Redis Sentinel, numbers are sent as strings. */
  #describe(member: MemberStatus, name: string | Buffer, flags: string, more: Fields): Reply {
    const { host, port } = this.endpointOf(member);
    const fields: Fields = [
      ['name', name],
      ['ip', host],
      ['port', port],
      ['runid', member.id],
      ['flags', flags],
      ...more,
    ];
    return map(fields.map(([key, value]) => [key, Buffer.isBuffer(value) ? value : `${value}`]));
  }
}

interface Subcommand extends Pick<ServerRow, 'summary' | 'syntax'> {
  /** The name in Redis, and the synonyms in Redis or Valkey. */
  readonly names: readonly string[];
  reply(view: SentinelView, call: ClientCall): Reply;
}

const SUBCOMMANDS: readonly Subcommand[] = [
  {
    names: ['get-master-addr-by-name', 'get-primary-addr-by-name'],
    syntax: 'master-name',
    summary: 'Returns the host and port of the node to connect to.',
    reply(view) {
      if (view.master === undefined) return { kind: 'null-array' };
      const { host, port } = view.endpointOf(view.master);
      return [host, String(port)];
    },
  },
  {
    names: ['master', 'primary'],
    syntax: 'master-name',
    summary: 'Describes the node to connect to.',
    /** node-redis asks the next sentinel after an error, but not after a master that is down. */
    reply: (view, { args }) => (view.master ? view.describeMaster(args[2] as Buffer) : NO_MASTER),
  },
  {
    names: ['masters', 'primaries'],
    summary: 'Describes the node to connect to, once for each configured name.',
    reply: (view, { server }) => server.sentinel.names.map((name) => view.describeMaster(name)),
  },
  {
    names: ['replicas', 'slaves'],
    syntax: 'master-name',
    summary: 'Describes the nodes other than the master.',
    reply: (view) => view.describeReplicas(),
  },
  {
    names: ['sentinels'],
    syntax: 'master-name',
    summary: 'Describes the nodes other than this node.',
    reply: (view) => view.describeSentinels(),
  },
  {
    names: ['ckquorum'],
    syntax: 'master-name',
    summary: 'Checks that this node can name a master.',
    reply({ master, status }) {
      const count = status.members.filter(({ isAlive }) => isAlive).length;
      return master === undefined ? NO_MASTER : simple(`OK ${count} usable Sentinels.`);
    },
  },
  {
    names: ['myid'],
    summary: 'Returns the id of this node.',
    reply: ({ status }) => status.self,
  },
];

/**
 * Redis Sentinel has users of its own, and counts these commands as @admin. Here an application
 * sends them with its own user, and they reveal no more than CLUSTER NODES.
 */
function rowsOf({ names, reply, summary, syntax }: Subcommand): ServerRow[] {
  return names.map((name) => ({
    name,
    arity: syntax === undefined ? 2 : 3,
    flags: 'noscript stale',
    categories: '@slow @connection',
    syntax,
    summary,
    since: '2.8.4',
    complexity: 'O(N) for N nodes',
    run: (call) => reply(new SentinelView(call), call),
  }));
}

export const SENTINEL_COMMANDS = [
  ...serverCommands('sentinel', [
    {
      name: 'sentinel',
      arity: -2,
      flags: '',
      categories: '@slow',
      summary: 'Describes the cluster to clients that are configured for Redis Sentinel.',
      since: '2.8.4',
      complexity: 'See each subcommand',
      subcommands: SUBCOMMANDS.flatMap(rowsOf),
    },
  ]),
  ...serverCommands('server', [
    {
      name: 'role',
      arity: 1,
      flags: 'noscript loading stale fast',
      categories: '@admin @fast @dangerous',
      summary: 'Reports this node as a master without replicas, as INFO does.',
      since: '2.8.12',
      run: () => ['master', 0, []],
    },
  ]),
];
