// The figures that INFO, MEMORY STATS and LATENCY HISTOGRAM report: how a process measures them,
// and how the figures of several processes combine. They are plain JSON.

import type { Clock } from '../../../base/host/host.ts';
import { sum } from '../../../base/lists/sums.ts';
import type { Store } from '../../../cluster/node/store.ts';
import { databaseAt } from '../../../dynamo/protocol/keyspace.ts';
import type { AccessControl } from '../../auth/access-control.ts';
import type { Scripts } from '../../commands/scripts/scripts.ts';
import type { CallCounts, RespCounters } from '../../diagnostics/counters.ts';
import type { Diagnostics } from '../../diagnostics/diagnostics.ts';
import { totalCalls } from '../../diagnostics/rate-meter.ts';
import type { BlockedClients } from '../../sessions/blocked-clients.ts';
import { isListening, type Scope } from '../../sessions/listener.ts';
import type { Session } from '../../sessions/session.ts';
import type { Channels } from '../pubsub/channels.ts';
import type { Tracking } from '../tracking/tracking.ts';
import { readResidentBytes } from './memory-usage.ts';

/** The parts of a Redis server that keep their state in one process. */
export interface ProcessState {
  readonly access: AccessControl;
  readonly blockedClients: BlockedClients;
  readonly channels: Channels;
  readonly clock: Clock;
  readonly counters: RespCounters;
  readonly diagnostics: Diagnostics;
  readonly drops: { readonly slowReaders: number };
  readonly scripts: Scripts;
  readonly startedAtMs: number;
  readonly tracking: Tracking;
  sessions(): Iterable<Session>;
}

/** The size of a set whose members may also be in the sets of other processes. */
interface NameSet {
  readonly size: number;
  /** All members of a small set, and some members of a large set. */
  readonly names: readonly string[];
}

/** Clients send INFO whenever they connect, so a larger set may count a name more than once. */
const NAMES_MAX = 1_000;
const NAMES_BYTES_MAX = 64 * 1024;

export type Figures = ReturnType<typeof measureProcess>;

export function measureProcess(server: ProcessState, store: Store) {
  const { access, blockedClients, channels, clock, counters, diagnostics, scripts } = server;
  const { byCommand, errors, ...counts } = counters;
  const sessions = [...server.sessions()];
  const countSessions = (test: (session: Session) => boolean) => sessions.filter(test).length;
  const describeChannels = (scope: Scope) => {
    const size = channels.size(scope);
    return size > NAMES_MAX ? { size, names: [] } : describeSet(channels.names(scope));
  };
  const waits = blockedClients.listWaits();
  const { expired, keyspaces } = store.keyFigures();
  const tracked = server.tracking.sizes();
  const rss = readResidentBytes();
  const usage = process.resourceUsage();
  return {
    totals: {
      ...counts,
      processes: 1,
      calls: totalCalls(counters),
      connectedClients: sessions.length,
      blockedClients: countSessions((each) => {
        return each.unblock !== undefined || diagnostics.isPaused(each);
      }),
      clientsWithTimeout: waits.filter(({ hasTimeout }) => hasTimeout).length,
      trackingClients: server.tracking.clients,
      subscribedClients: countSessions(isListening),
      watchingClients: countSessions(({ watched }) => watched.size > 0),
      slowReaders: server.drops.slowReaders,
      expiredKeys: expired,
      evictedScripts: scripts.known.evictedCount,
      trackedKeys: tracked.keys,
      trackedItems: tracked.items,
      trackedPrefixes: tracked.prefixes,
      rssBytes: rss,
      peakBytes: Math.max(rss, usage.maxRSS * 1024),
      userCpuUs: usage.userCPUTime,
      systemCpuUs: usage.systemCPUTime,
      batchedRequests: sum(Object.values(store.plain.counters?.batched ?? {})),
      unbatchedRequests: sum(Object.values(store.plain.counters?.unbatched ?? {})),
    },
    perSecond: diagnostics.rates.perSecond,
    denials: access.denials.counts,
    maxima: { uptimeMs: clock.monotonicMs() - server.startedAtMs, scripts: scripts.known.size },
    sets: {
      channels: describeChannels('channels'),
      patterns: describeChannels('patterns'),
      shardChannels: describeChannels('shardChannels'),
      watchedKeys: describeSet(sessions.values().flatMap(({ watched }) => watched.keys())),
      blockingKeys: describeSet(waits.flatMap(({ keys }) => keys)),
      requiredKeys: describeSet(
        waits.flatMap(({ keys, endsOnDelete }) => (endsOnDelete ? keys : [])),
      ),
    },
    commands: [...byCommand],
    errors: [...errors],
    databases: keyspaces.map(({ number, keys, expiring }) => {
      const expires = Math.min(expiring.keys, keys);
      const sizes = { keys, expires, totalTtlMs: expires * expiring.meanLeftMs };
      return [databaseAt(store.keyspaces, number), sizes] as const;
    }),
  };
}

export function combineFigures(all: readonly Figures[]): Figures {
  if (all.length === 1) return all[0] as Figures;
  const select = <Name extends keyof Figures>(name: Name) => all.map((each) => each[name]);
  return {
    totals: addFields(select('totals')),
    perSecond: addFields(select('perSecond')),
    denials: addFields(select('denials')),
    maxima: combineFields(select('maxima'), (values) => Math.max(...values)),
    sets: combineFields(select('sets'), uniteSets),
    commands: combineByKey(select('commands'), addCallCounts),
    errors: combineByKey(select('errors'), sum),
    databases: combineByKey(select('databases'), addFields),
  };
}

/** Merges lists of entries. The values with the same key become one value. */
export function combineByKey<Key, Value>(
  lists: readonly (readonly (readonly [Key, Value])[])[],
  combine: (values: readonly Value[]) => Value,
): [Key, Value][] {
  const groups = Map.groupBy(lists.flat(), ([key]) => key);
  return Array.from(groups, ([key, entries]) => [key, combine(entries.map(([, value]) => value))]);
}

export function addFields<Name extends string>(records: readonly Record<Name, number>[]) {
  return combineFields(records, sum);
}

function combineFields<Name extends string, Value>(
  records: readonly Record<Name, Value>[],
  combine: (values: readonly Value[]) => Value,
): Record<Name, Value> {
  const lists = records.map((record) => Object.entries<Value>(record));
  return Object.fromEntries(combineByKey(lists, combine)) as Record<Name, Value>;
}

function addCallCounts(all: readonly CallCounts[]): CallCounts {
  const sums: number[] = [];
  for (const { histogram } of all) {
    // Empty buckets are holes of the array, which JSON turns into null.
    for (const [power, count] of histogram.entries()) {
      if (count > 0) sums[power] = (sums[power] ?? 0) + count;
    }
  }
  return { ...addFields(all.map(({ histogram, ...counts }) => counts)), histogram: sums };
}

function describeSet(members: Iterable<string>): NameSet {
  const distinct = new Set(members);
  const names: string[] = [];
  let bytes = 0;
  for (const name of distinct.values().take(NAMES_MAX)) {
    bytes += name.length;
    if (bytes <= NAMES_BYTES_MAX) names.push(name);
  }
  return { size: distinct.size, names };
}

function uniteSets(sets: readonly NameSet[]): NameSet {
  const united = [...new Set(sets.flatMap(({ names }) => names))];
  const unnamed = sum(sets.map(({ names, size }) => size - names.length));
  return { size: united.length + unnamed, names: united };
}
