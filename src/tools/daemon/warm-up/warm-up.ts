// Decides how long a starting node rehearses (rehearsal.ts) before it opens its data and its port
// for other nodes. A cold node answers its first thousands of requests ten times as slowly, but the
// rehearsal must not keep clients from a cluster that has no quorum without this node:
//
//   the members that run have a quorum    rehearse, while they serve the clients
//   some run, but they lack a quorum      stop: they are waiting for this node
//   none runs                             rehearse until a client connects or a member runs
//
// In the first case a restarting node rehearses before it opens its ports for clients, so that they
// turn to another node instead of waiting for this one. A node with an empty disk does not rehearse
// then, because it takes on its load gradually. The exception is a cluster that scales itself: it
// adds a node when it is overloaded, and a cold node would slow down the migration.

import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../../base/errors.ts';
import { collectGarbage, shrinkHeap } from '../../../base/host/heap-governor.ts';
import type { Disk, Log } from '../../../base/host/host.ts';
import { PeerNames } from '../../../base/host/network/peer-names.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { type Address, splitAddress } from '../../../base/ids.ts';
import { servedRequests } from '../../../cluster/node/served-requests.ts';
import { PlacedTopology } from '../../../cluster/topology/placed-topology.ts';
import { type ClusterMember, isPresent } from '../../../cluster/topology/topology.ts';
import { decodeTopology } from '../../../cluster/topology/topology-codec.ts';
import { readIdentity } from '../../../parts/storage/open-engine.ts';
import { rehearse } from './rehearsal.ts';

/** The maximum number of rehearsal rounds. More would gain little; a slow machine runs fewer. */
const ROUNDS = 10;
const REHEARSAL_MS_MAX = 3_500;
/** The scratch nodes need about 0.2 s to close. */
const CLOSING_MS_MAX = 500;
/** A node with less memory skips the warm-up, because it has no room for the scratch nodes. */
const MEMORY_BYTES_MIN = 128 * 1024 * 1024;
/** The interval between searches for running members, and the timeout of each search. */
const SEARCH_MS = 250;

export interface WarmUpOptions {
  /** The node's initial topology, which applies unless `disk` has a later one. */
  readonly topology: PlacedTopology;
  readonly name: string;
  readonly disk: Disk;
  readonly log: Log;
  readonly memoryBytes: number | undefined;
  /** Whether a client has connected. Undefined while the ports for clients are closed. */
  readonly hasClients: (() => boolean) | undefined;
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
    let need = await findNeed(topology, names, options);
    if (need === 'urgent') return false;
    options.onBegin();
    const isAutoscaled = topology.wanted !== undefined;
    if (need === 'none' && identity === undefined && !isAutoscaled) return false;
    const watch = async () => {
      while (need !== 'urgent' && !end.signal.aborted) {
        await sleep(SEARCH_MS);
        need = await findNeed(topology, names, options);
      }
      if (need === 'urgent') end.abort();
    };
    watch().catch(() => end.abort());
    // Loading the modules has left a large young generation, which a light load does not need.
    shrinkHeap();
    const counts = { requests: 0, errorReplies: 0 };
    const rehearsal = rehearse({ rounds: ROUNDS, signal: end.signal, counts });
    // The scratch nodes finish closing in the background if the cluster cannot wait for that.
    const timeIsUp = once(end.signal, 'abort').then(() => {
      return need === 'urgent' ? undefined : sleep(CLOSING_MS_MAX);
    });
    await Promise.race([rehearsal, timeIsUp]);
    const isCutShort = need !== 'none' && need !== 'unknown';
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

/** Returns how much the cluster needs this node; see the table at the top. */
async function findNeed(
  topology: PlacedTopology,
  names: PeerNames,
  { name, hasClients }: WarmUpOptions,
): Promise<'none' | 'urgent' | 'unknown'> {
  const { members } = topology;
  const isRunning = await Promise.all(
    members.map((member) => {
      return member.name !== name && isPresent(member) && isListening(member.peerAddress, names);
    }),
  );
  // Behind closed ports, nobody can tell whether clients are waiting.
  if (!isRunning.includes(true)) return (hasClients?.() ?? true) ? 'urgent' : 'unknown';
  const dataCenterOf = (index: number) => (members[index] as ClusterMember).dataCenter;
  const isAlive = (index: number) => isRunning[index] === true;
  const home = members.find((member) => member.name === name)?.dataCenter ?? '';
  const view = { home, dataCenterOf, isAlive, acceptsWrites: isAlive };
  return servedRequests(topology, view).hasQuorum ? 'none' : 'urgent';
}

/** Whether a member's port is open. It sends nothing, since a greeting would announce this node. */
function isListening(address: Address, { lookup }: PeerNames): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ ...splitAddress(address), lookup });
    const finish = (hasConnected: boolean) => {
      clearTimeout(timer);
      socket.destroy();
      resolve(hasConnected);
    };
    const timer = setTimeout(finish, SEARCH_MS, false);
    socket.once('connect', () => finish(true)).on('error', () => finish(false));
  });
}
