// Decides how long a starting node rehearses (rehearsal.ts) before it opens its data and its port
// for other nodes. A cold node answers its first thousands of requests ten times as slowly, but the
// rehearsal must not prolong an outage. So it lasts only while the other members serve the clients
// with a quorum.
//
// A restarting node rehearses before it opens its ports for clients, so that they turn to another
// node instead of waiting for this one. A node with an empty disk does not rehearse, because it
// takes on its load gradually. The exception is a cluster that scales itself: it adds a node when
// it is overloaded, and a cold node would slow down the migration.

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../../base/errors.ts';
import { collectGarbage, shrinkHeap } from '../../../base/host/heap-governor.ts';
import type { Disk, Log } from '../../../base/host/host.ts';
import { PeerNames } from '../../../base/host/network/peer-names.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { servedRequests } from '../../../cluster/node/served-requests.ts';
import { PlacedTopology } from '../../../cluster/topology/placed-topology.ts';
import type { ClusterMember } from '../../../cluster/topology/topology.ts';
import { decodeTopology } from '../../../cluster/topology/topology-codec.ts';
import { readIdentity } from '../../../parts/storage/open-engine.ts';
import { rehearse } from './rehearsal.ts';
import { filterListening, listServingMembers } from './serving-members.ts';

/** The maximum number of rehearsal rounds. More would gain little; a slow machine runs fewer. */
const ROUNDS = 10;
const REHEARSAL_MS_MAX = 3_500;
/** The scratch nodes need about 0.2 s to close. */
const CLOSING_MS_MAX = 500;
/** A node with less memory skips the warm-up, because it has no room for the scratch nodes. */
const MEMORY_BYTES_MIN = 128 * 1024 * 1024;
/** The interval between searches for running members. */
const SEARCH_MS = 250;

export interface WarmUpOptions {
  /** The node's initial topology, which applies unless `disk` has a later one. */
  readonly topology: PlacedTopology;
  readonly name: string;
  readonly disk: Disk;
  readonly log: Log;
  readonly memoryBytes: number | undefined;
  /** Starts other threads. It is called unless the node is needed at once. */
  onBegin(): void;
}

/** Returns whether the node has rehearsed. Never rejects, because a cold node works too. */
export async function warmUp(options: WarmUpOptions): Promise<boolean> {
  const { log, memoryBytes = MEMORY_BYTES_MIN } = options;
  if (process.env.SKIP_KVORUM_WARM_UP || memoryBytes < MEMORY_BYTES_MIN) return false;
  const startMs = performance.now();
  const end = new AbortController();
  const deadline = setTimeout(() => end.abort(), REHEARSAL_MS_MAX);
  try {
    const identity = await readIdentity(options.disk);
    const topology = latestTopology(identity?.topology, options.topology);
    const names = new PeerNames(silentLog);
    const others = topology.members.filter(({ name }) => name !== options.name);
    const serving = await listServingMembers(others, names);
    if (!hasQuorum(topology, serving, options.name)) return false;
    options.onBegin();
    const isAutoscaled = topology.wanted !== undefined;
    if (identity === undefined && !isAutoscaled) return false;
    let isCutShort = false;
    const watch = async () => {
      while (!isCutShort && !end.signal.aborted) {
        await sleep(SEARCH_MS);
        const running = await filterListening(serving, names);
        isCutShort = !hasQuorum(topology, running, options.name);
      }
      end.abort();
    };
    watch().catch(() => end.abort());
    // A compaction now frees the garbage of loading the modules, and discards no optimized code.
    shrinkHeap();
    const counts = { requests: 0, errorReplies: 0 };
    const rehearsal = rehearse({ rounds: ROUNDS, signal: end.signal, counts });
    // The scratch nodes finish closing in the background if the cluster cannot wait for that.
    const timeIsUp = once(end.signal, 'abort').then(() => {
      return isCutShort ? undefined : sleep(CLOSING_MS_MAX);
    });
    await Promise.race([rehearsal, timeIsUp]);
    if (!isCutShort) collectGarbage();
    log.debug('warmed up', { ...counts, isCutShort, ms: Math.round(performance.now() - startMs) });
    return true;
  } catch (error) {
    log.info('starting without a warm-up', { why: messageOf(error) });
    return false;
  } finally {
    clearTimeout(deadline);
    end.abort();
  }
}

function latestTopology(stored: Buffer | undefined, initial: PlacedTopology): PlacedTopology {
  if (stored === undefined) return initial;
  return new PlacedTopology({ ...decodeTopology(stored), keyspaces: initial.local });
}

function hasQuorum(
  topology: PlacedTopology,
  running: readonly ClusterMember[],
  ownName: string,
): boolean {
  const { members } = topology;
  const isRunning = members.map((member) => running.includes(member));
  const dataCenterOf = (index: number) => (members[index] as ClusterMember).dataCenter;
  const isAlive = (index: number) => isRunning[index] === true;
  const home = members.find(({ name }) => name === ownName)?.dataCenter ?? '';
  const view = { home, dataCenterOf, isAlive, acceptsWrites: isAlive };
  return running.length > 0 && servedRequests(topology, view).hasQuorum;
}
