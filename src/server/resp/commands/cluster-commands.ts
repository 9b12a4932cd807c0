// CLUSTER: the slot map for Redis Cluster clients, and the keys of a slot. A client that asks for
// the slot map routes by it, so it will also understand MOVED.

import {
  type NodeId,
  reachableAddress,
  SLOT_COUNT,
  type Slot,
  splitAddress,
} from '../../../base/ids.ts';
import { integer64 } from '../../../base/integer64.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { ClusterStatus, MemberStatus } from '../../../cluster/node/status.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { findVisibility } from '../../../redis/commands/access/visible-keys.ts';
import { CONTAINER } from '../../../redis/commands/command.ts';
import { NOT_AN_INTEGER, readFailedReply } from '../../../redis/commands/replies/error-replies.ts';
import { error, errorWithBytes, map, type Reply } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS } from '../../../redis/commands/trait-families.ts';
import type { RowTraits } from '../../../redis/commands/traits.ts';
import {
  type ClientCall,
  rowsWith,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import { keySelector, PAGE_KEYS } from './scan-commands.ts';

const SLOT_LISTING: RowTraits = {
  ...KEYLESS,
  order: 'barrier',
  inTransaction: 'inspection',
  wholeKeyspaces: 'selected',
  listsKeys: true,
};

const NONDETERMINISTIC = 'nondeterministic_output';
const PER_NODE = 'O(N) for N nodes';

const subcommandRow = rowsWith({ flags: 'stale', traits: KEYLESS, since: '3.0.0' });

function replicasRow(name: string, since: string): ServerRow {
  return subcommandRow({
    name,
    arity: 3,
    flags: 'admin stale',
    tips: NONDETERMINISTIC,
    syntax: 'node-id',
    summary: 'Returns an empty list, because each node appears as a primary without replicas.',
    since,
    run({ args, store }) {
      const wanted = (args[2] as Buffer).toString('latin1', 0, 128);
      const isKnown = store.cluster.status().members.some(({ id }) => id === wanted);
      return isKnown ? [] : errorWithBytes(`ERR Unknown node ${wanted}`);
    },
  });
}

const SUBCOMMANDS: readonly ServerRow[] = [
  subcommandRow({
    name: 'slots',
    arity: 2,
    tips: NONDETERMINISTIC,
    summary: 'Returns the node to contact for each slot range.',
    complexity: 'O(N) for N ranges',
    run({ session, store }) {
      session.isClusterAware = true;
      store.servers.slotMapSentAtMs = store.wallMs();
      return slotsReply(store.cluster.status(), session.localAddress);
    },
  }),
  subcommandRow({
    name: 'shards',
    arity: 2,
    tips: NONDETERMINISTIC,
    summary: 'Returns the nodes, each with all of its slot ranges.',
    since: '7.0.0',
    complexity: PER_NODE,
    run({ session, store }) {
      session.isClusterAware = true;
      store.servers.slotMapSentAtMs = store.wallMs();
      return shardsReply(store.cluster.status(), session.localAddress);
    },
  }),
  subcommandRow({
    name: 'nodes',
    arity: 2,
    tips: NONDETERMINISTIC,
    summary: 'Returns the nodes with their state and slots, one per line.',
    complexity: PER_NODE,
    /**
     * People and tools also run this subcommand on non-cluster connections, so it does not mark the
     * client as cluster-aware.
     */
    run({ session, store }) {
      store.servers.slotMapSentAtMs = store.wallMs();
      return { kind: 'verbatim', text: nodesText(store.cluster.status(), session.localAddress) };
    },
  }),
  subcommandRow({
    name: 'info',
    arity: 2,
    tips: NONDETERMINISTIC,
    summary: 'Returns whether every slot is served, and the epoch.',
    run({ store }) {
      return { kind: 'verbatim', text: infoText(store.cluster.status()) };
    },
  }),
  subcommandRow({
    name: 'myid',
    arity: 2,
    summary: 'Returns the id of this node.',
    run({ store }) {
      return store.cluster.status().self;
    },
  }),
  subcommandRow({
    name: 'myshardid',
    arity: 2,
    tips: NONDETERMINISTIC,
    summary: 'Returns the id of this node, because each node appears as a shard of its own.',
    since: '7.2.0',
    run: ({ store }) => store.cluster.status().self,
  }),
  replicasRow('replicas', '5.0.0'),
  replicasRow('slaves', '3.0.0'),
  subcommandRow({
    name: 'keyslot',
    arity: 3,
    traits: { ...KEYLESS, inScript: 'allowed' },
    syntax: 'key',
    summary: 'Returns the slot of a key.',
    complexity: 'O(N) for a key of N bytes',
    run({ args }) {
      return slotOf(args[2] as Buffer);
    },
  }),
  subcommandRow({
    name: 'countkeysinslot',
    arity: 3,
    traits: SLOT_LISTING,
    syntax: 'slot',
    summary: 'Counts the keys that this node stores for a slot.',
    /**
     * Counts the keys in the local replica, whether this node is a primary or a fallback of the
     * slot.
     */
    run(call) {
      const slot = integer64(call.args[2]);
      if (slot === undefined) return NOT_AN_INTEGER;
      if (!isSlot(slot)) return error('ERR Invalid slot');
      return countStoredKeys(call, Number(slot) as Slot);
    },
  }),
  subcommandRow({
    name: 'getkeysinslot',
    arity: 4,
    traits: SLOT_LISTING,
    tips: NONDETERMINISTIC,
    syntax: 'slot count',
    summary: 'Lists keys of a slot.',
    complexity: 'O(N) for N requested keys',
    async run(call) {
      const { args, keyspace, store } = call;
      const slot = integer64(args[2]);
      const count = integer64(args[3]);
      if (slot === undefined || count === undefined) return NOT_AN_INTEGER;
      if (!isSlot(slot) || count < 0n) return error('ERR Invalid slot or number of keys');
      const wanted = Math.min(Number(count), await countStoredKeys(call, Number(slot) as Slot));
      const select = keySelector(call);
      // Small pages would take a round trip for every few keys that the user may not see.
      const countMin = findVisibility(call) === undefined ? 1 : PAGE_KEYS;
      const keys: Buffer[] = [];
      let from = { slot: Number(slot) as Slot };
      while (keys.length < wanted) {
        const page = await store.listKeys({
          keyspace,
          from,
          lastSlot: from.slot,
          count: Math.max(countMin, wanted - keys.length),
        });
        if (page.kind === 'no-answer') return readFailedReply(page);
        keys.push(...(await select(page.keys)).slice(0, wanted - keys.length));
        if (page.next === undefined) break;
        from = page.next;
      }
      return keys;
    },
  }),
  subcommandRow({
    name: 'links',
    arity: 2,
    tips: NONDETERMINISTIC,
    summary: 'Returns an empty list, because the links between nodes are internal.',
    since: '7.0.0',
    /**
     * Redis lists the connections of its cluster bus here; Kvorum's inter-node connections are
     * internal and not listed.
     */
    run() {
      return [];
    },
  }),
];

export const CLUSTER_COMMANDS = serverCommands('cluster', [
  {
    ...CONTAINER,
    name: 'cluster',
    summary: 'Describes the cluster and its slots.',
    since: '3.0.0',
    subcommands: SUBCOMMANDS,
  },
]);

function isSlot(slot: bigint): boolean {
  return slot >= 0n && slot < BigInt(SLOT_COUNT);
}

type Range = readonly [from: number, to: number];

interface NodeView {
  readonly id: NodeId;
  readonly host: string;
  readonly port: number;
  readonly peerPort: number;
  readonly isSelf: boolean;
  readonly isAlive: boolean;
  /** The node's slot ranges, ascending and merged if adjacent, so that all nodes print the same. */
  readonly ranges: readonly Range[];
}

/** Returns `[from, to, [host, port, id, metadata]]` for each range, ordered by slot. */
export function slotsReply(status: ClusterStatus, localAddress: string): Reply {
  const entries: (readonly [from: number, Reply])[] = [];
  for (const node of nodeViews(status, localAddress)) {
    const owner: Reply = [node.host, node.port, node.id, map([])];
    for (const [from, to] of node.ranges) entries.push([from, [from, to, owner]]);
  }
  return entries.sort(([a], [b]) => a - b).map(([, entry]) => entry);
}

/** Returns one shard for each node, with all of its ranges. */
export function shardsReply(status: ClusterStatus, localAddress: string): Reply {
  return nodeViews(status, localAddress).map((node) =>
    map([
      ['slots', node.ranges.flat()],
      ['nodes', [shardNode(node)]],
    ]),
  );
}

function shardNode({ id, host, port, isAlive }: NodeView): Reply {
  return map([
    ['id', id],
    ['port', port],
    ['ip', host],
    ['endpoint', host],
    ['role', 'master'],
    ['replication-offset', 0],
    ['health', isAlive ? 'online' : 'fail'],
  ]);
}

/** Returns one line per node: `id host:port@peer-port flags - 0 0 epoch link-state range …`. */
export function nodesText(status: ClusterStatus, localAddress: string): string {
  const lines = nodeViews(status, localAddress).map((node) => {
    const flags = `${node.isSelf ? 'myself,' : ''}master${node.isAlive ? '' : ',fail'}`;
    const link = node.isAlive ? 'connected' : 'disconnected';
    const address = `${node.host}:${node.port}@${node.peerPort}`;
    const slots = node.ranges.map(([from, to]) => (from === to ? ` ${from}` : ` ${from}-${to}`));
    return `${node.id} ${address} ${flags} - 0 0 ${status.epoch} ${link}${slots.join('')}\n`;
  });
  return lines.join('');
}

export function infoText(status: ClusterStatus): string {
  const { owners, members, epoch, isServing } = status;
  const assigned = sumOf(owners, ({ from, to }) => to - from + 1);
  const isOwner = new Set(owners.map(({ owner }) => owner));
  const fields: readonly (readonly [name: string, value: string | number])[] = [
    ['cluster_state', isServing ? 'ok' : 'fail'],
    ['cluster_slots_assigned', assigned],
    ['cluster_slots_ok', assigned],
    ['cluster_slots_pfail', 0],
    ['cluster_slots_fail', 0],
    ['cluster_known_nodes', members.length],
    ['cluster_size', isOwner.size],
    ['cluster_current_epoch', epoch],
    ['cluster_my_epoch', epoch],
    ['cluster_stats_messages_sent', 0],
    ['cluster_stats_messages_received', 0],
    ['total_cluster_links_buffer_limit_exceeded', 0],
  ];
  return fields.map(([name, value]) => `${name}:${value}\r\n`).join('');
}

/**
 * Returns the address at which a client reaches `member`. If this machine listens on all addresses,
 * it is the address that the client connected to.
 */
export function clientEndpoint(member: MemberStatus, localAddress: string) {
  return splitAddress(reachableAddress(member.clientAddress, localAddress));
}

/**
 * Returns the ring as Redis Cluster clients see it: one primary for each slot, and no replicas.
 *
 * In a leaderless ring every node is a primary of some slots and a replica of others. Clients,
 * however, give each node a single role, the first that they see, and would leave a node that they
 * first met as a replica out of KEYS, SCAN and FLUSHALL. A node that is down owns no slots here:
 * `owners` has already assigned them to the next node of their preference lists.
 */
function nodeViews(status: ClusterStatus, localAddress: string): NodeView[] {
  const ranges = rangesByOwner(status);
  return status.members.map((member) => ({
    id: member.id,
    ...clientEndpoint(member, localAddress),
    peerPort: splitAddress(member.peerAddress).port,
    isSelf: member.id === status.self,
    isAlive: member.isAlive,
    ranges: ranges.get(member.id) ?? [],
  }));
}

/** Joins adjacent ranges of the same owner, ordered by slot. */
function rangesByOwner({ owners }: ClusterStatus): Map<NodeId, Range[]> {
  const byOwner = new Map<NodeId, Range[]>();
  for (const { owner, from, to } of [...owners].sort((a, b) => a.from - b.from)) {
    const ranges = byOwner.getOrInsert(owner, []);
    const last = ranges.at(-1);
    if (last !== undefined && last[1] === from - 1) ranges[ranges.length - 1] = [last[0], to];
    else ranges.push([from, to]);
  }
  return byOwner;
}

/** A follower may reply to a write such as MSET before it has applied that write. */
function countStoredKeys(call: ClientCall, slot: Slot): MaybePromise<number> {
  const { keyspace, store, transaction } = call;
  const count = () => store.countKeysInSlot(keyspace, slot);
  const applying = transaction ? undefined : store.whenCountable(keyspace, SlotSet.of([slot]));
  return applying?.then(count) ?? count();
}
