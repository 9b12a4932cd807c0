// Lets a run keep its keyspaces spread over six or more nodes, so that its transactions commit
// across replica groups, and has the oracles for that.
//
//   not spread    too few transactions have committed across groups for the run to prove anything
//   cross-slot    a client was refused because its keys are in several slots
//   left over     a lock, an intent or a decision remains in a cluster at rest

import type { Node } from '../../src/cluster/node/node.ts';
import { withNextEpoch } from '../../src/cluster/topology/steps.ts';
import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { ReplyError } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import { COMMIT_ACROSS_GROUPS, type Coverage } from './coverage.ts';

export const SPREAD_NODES = 6;
/** The requests after the faults alone lead to more commits than this. */
const COMMITS_MIN = 5;
const REFUSAL = /CROSSSLOT|KEYSPACE_GATHERING/;
const STORE_MS = 100;
const CLEANUP_MS_MAX = 10_000;
const CLEANUP_STEP_MS = 250;

/** Sets the default mode explicitly, because faults/moves.ts then leaves it alone. */
export function keepSpread(keyspace: Keyspace): Keyspace {
  return { ...keyspace, partition: 'auto' };
}

/**
 * A real cluster decides a topology before it serves. That topology tells a node which restarts
 * during a partition that all members can commit across groups.
 */
export async function decideFirstTopology(cluster: RedisCluster): Promise<void> {
  const { world } = cluster;
  const nodes = cluster.running();
  await world.settle((nodes[0] as Node).changeTopology(withNextEpoch));
  await world.runUntil(() => nodes.every(({ topology }) => topology.hasTwoPhaseCommit));
  await world.runFor(STORE_MS);
}

/** Watches all later connections. Returns a function that lists the findings after the run. */
export function watchSpread(cluster: RedisCluster, coverage: Coverage): () => string[] {
  const findings = new Set<string>();
  const { onConnect } = cluster;
  cluster.onConnect = (client) => {
    onConnect?.(client);
    const { onRequest } = client;
    client.onRequest = (command, words) => {
      const onReply = onRequest?.(command, words);
      return (reply) => {
        const isRefused = reply instanceof ReplyError && REFUSAL.test(reply.text);
        if (isRefused) findings.add(`cross-slot: ${command} got ${reply.text}`);
        onReply?.(reply);
      };
    };
  };
  return () => {
    const commits = coverage.counts[COMMIT_ACROSS_GROUPS] ?? 0;
    // A cluster that has shrunk to a single group keeps its keyspaces together.
    const isTogether = cluster.topology.partitions?.some(({ partition }) => partition === 'none');
    if (commits < COMMITS_MIN && !isTogether)
      findings.add(`not spread: only ${commits} commits across groups`);
    return [...findings];
  };
}

/** Gives the running nodes time to end their transactions, and reports what remains. */
export async function findLeftovers(
  cluster: RedisCluster,
  waitMsMax = CLEANUP_MS_MAX,
): Promise<string[]> {
  for (let waitedMs = 0; ; waitedMs += CLEANUP_STEP_MS) {
    const findings = cluster.names.flatMap((name) => {
      const open = cluster.node(name)?.metrics().openTransactions;
      if (open === undefined || open.records + open.lockedKeys === 0) return [];
      return `left over: ${name} has ${open.records} records and ${open.lockedKeys} locks`;
    });
    if (findings.length === 0 || waitedMs >= waitMsMax) return findings;
    await cluster.world.runFor(CLEANUP_STEP_MS);
  }
}
