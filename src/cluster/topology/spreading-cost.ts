// Estimates what a load costs in a spread keyspace, compared with a gathered keyspace.
//
// A cluster client sends each command to the leader of its key, and a plain command needs no
// leader, so further nodes share such work. The commands of a standalone client must instead be
// forwarded to all leaders, whose batches shrink, and its pipelines and transactions need order
// across groups. The constants are rounded results of `npm run bench -- scaling across-groups`
// with a spread keyspace.

/** Rates are per second, and cover the whole cluster. */
export interface KeyspaceLoad {
  readonly requests: number;
  /** The requests that a leader executes. */
  readonly leaderCommands: number;
  /** The leader commands for the most popular slot, which has one leader in either mode. */
  readonly hottestCommands: number;
  /** The leader commands of standalone clients for all other slots. */
  readonly standaloneCommands: number;
  /** The transactions that have used several slots. */
  readonly transactions: number;
  /** The part of these transactions that have used the most popular slot. */
  readonly hottestTransactions: number;
  /** The commands of standalone clients that follow a command of another slot in a pipeline. */
  readonly slotChanges: number;
  /** The sum of the durations of the transactions that were committed across groups. */
  readonly coordinatedMs: number;
}

export interface LoadOnCluster extends KeyspaceLoad {
  /** How many times as many nodes serve the keyspace when it is spread. */
  readonly capacityFactor: number;
  /** Whether round trips, and not processors, limit the requests with order across groups. */
  readonly hasSlowLinks: boolean;
}

/** The unit of all costs: the processor time of a leader command in a gathered keyspace. */
const COMMAND_MS = 0.1;
const PLAIN_COST = 0.25;
/** The cost of a standalone command grows with the leaders, until it is alone in its batch. */
const STANDALONE_COST = { perCapacityFactor: 1.6, max: 5 } as const;
/** What order across groups adds to the cost of a request. */
const ORDER_COST = 4;
/** Further nodes shorten no round trip, so over slow links only this share may be ordered. */
const SLOW_ORDERED_SHARE_MAX = 0.01;
/** Between these results of estimateSlowdown(), neither mode is clearly better. */
const SLOWDOWN = { spreads: 0.9, gathers: 1.15 } as const;
/** Fewer requests per second are cheap in either mode, and may be those of a health check. */
const RATE_MIN = 200;

/** Returns the mode that serves the load clearly better, if there is such a mode. */
export function findBetterMode(load: LoadOnCluster): 'none' | 'slots' | undefined {
  const slowdown = estimateSlowdown(load);
  if (slowdown > SLOWDOWN.gathers) {
    return Math.max(load.standaloneCommands, load.transactions) >= RATE_MIN ? 'none' : undefined;
  }
  const isSignificant = load.requests - load.hottestCommands >= RATE_MIN;
  const gains = slowdown < SLOWDOWN.spreads && gainsBySpreading(load);
  return isSignificant && gains ? 'slots' : undefined;
}

/** Whether the further nodes outweigh the cost of spreading, however narrowly. */
export function gainsBySpreading(load: LoadOnCluster): boolean {
  const orderedMax = SLOW_ORDERED_SHARE_MAX * Math.max(1, load.requests);
  if (load.hasSlowLinks && countOrdered(load) > orderedMax) return false;
  return estimateSlowdown(load) < 1;
}

/** Whether most of the work is for leaders, and is not confined to one slot. */
export function isMostlyLeaderWork(load: KeyspaceLoad): boolean {
  const commands = Math.max(load.leaderCommands - load.hottestCommands, load.transactions);
  return commands >= Math.max(RATE_MIN, estimateGatheredCost(load) / 2);
}

/** Returns the time after which a gathered keyspace has saved as much work as its move took. */
export function estimatePaybackMs(load: LoadOnCluster, moveMs: number): number {
  const savedMsPerSecond = COMMAND_MS * estimateAddedCost(load);
  return (1_000 * moveMs) / savedMsPerSecond;
}

/** Returns the work of the busiest node after spreading, divided by its work before. */
function estimateSlowdown(load: LoadOnCluster): number {
  const gatheredCost = Math.max(1, estimateGatheredCost(load));
  // Further nodes take over nothing of a hot slot.
  const hotCost = load.hottestCommands >= RATE_MIN ? load.hottestCommands : 0;
  const sharedCost = gatheredCost - hotCost + estimateAddedCost(load);
  return (hotCost + sharedCost / load.capacityFactor) / gatheredCost;
}

function estimateGatheredCost(load: KeyspaceLoad): number {
  const commands = Math.max(load.leaderCommands, countOrdered(load));
  return commands + PLAIN_COST * Math.max(0, load.requests - commands);
}

function estimateAddedCost(load: LoadOnCluster): number {
  const { max, perCapacityFactor } = STANDALONE_COST;
  const standaloneCost = Math.min(max, perCapacityFactor * load.capacityFactor);
  return (standaloneCost - 1) * load.standaloneCommands + ORDER_COST * countOrdered(load);
}

function countOrdered({ requests, slotChanges, transactions }: KeyspaceLoad): number {
  return Math.min(requests, transactions + slotChanges);
}
