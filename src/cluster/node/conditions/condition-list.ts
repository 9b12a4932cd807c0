// Collects the conditions that one node knows of (condition.ts), and logs when they begin and end.

import type { Log } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Limits } from '../../keyspace/eviction/size-limits.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { describeMajorityCommands } from '../data-centers/stopped-commands.ts';
import { findMissingMembers, isInMinority } from '../reachability.ts';
import {
  areAllServed,
  type Extents,
  reportExtents,
  type ServedRequests,
} from '../served-requests.ts';
import { findBrokenLinks } from './broken-links.ts';
import { findClusterConditions } from './cluster-conditions.ts';
import {
  CONDITION_RULES,
  type ConditionKind,
  formatCondition,
  type HealthCondition,
  sortConditions,
} from './condition.ts';
import { findAwayDataCenters, findLaggingDataCenters } from './data-center-conditions.ts';
import { findFullKeyspaces } from './full-keyspaces.ts';
import { withIndexName } from './index-conditions.ts';
import { findDataCenterWithoutCopies } from './keyspace-refusals.ts';
import type { OwnConditions } from './own-conditions.ts';
import { describeReported, findReported, listReported } from './reported-conditions.ts';

const LOG_INTERVAL_MS = 5_000;

/** The event with which each kind is logged. The other kinds are logged where they arise. */
const LOG_EVENTS: Partial<Record<ConditionKind, string>> = {
  'broken-link': 'link broken',
  clock: 'clock differs',
  'command-limit': 'limit near',
  copies: 'copies missing',
  'copies-given-up': 'copies missing',
  'data-center-lag': 'data center lags',
  'disk-failing': 'disk unusable',
  'disk-frozen': 'disk unusable',
  'disk-read-only': 'disk unusable',
  'index-lag': 'index lags',
  'index-nearly-full': 'indexes nearly full',
  keyspace: 'keyspace differs',
  'lost-node': 'lost node runs',
  maxmemory: 'maxmemory reached',
  'missing-process': 'process missing',
  'no-descriptors': 'disk unusable',
  overloaded: 'node overloaded',
  rebuilding: 'node rebuilding',
  'result-limit': 'limit near',
  'script-limit': 'limit near',
  'split-brain': 'split brain',
  'stalled-leader': 'leader stalled',
  'subscription-limit': 'limit near',
  'transaction-limit': 'limit near',
};

export interface ConditionSources {
  readonly map: ClusterMap;
  readonly log: Log;
  readonly own: OwnConditions;
  readonly limits: Limits;
  readonly served: () => ServedRequests;
  /** Returns the conditions of restores, and all notes that concern the whole cluster. */
  readonly listAdvice: () => readonly HealthCondition[];
}

export class ConditionList {
  readonly #sources: ConditionSources;
  /** The logged conditions that still apply, by kind and name. */
  #logged = new Map<string, HealthCondition>();
  #loggedMs: number;

  constructor(sources: ConditionSources) {
    this.#sources = sources;
    this.#loggedMs = sources.map.clock.monotonicMs();
  }

  /** Returns all conditions, the worst first. */
  list(): HealthCondition[] {
    const { map, listAdvice, served } = this.#sources;
    return sortConditions([
      ...findRefusals(map, served()),
      ...findAwayDataCenters(map),
      ...findMissingMembers(map),
      ...this.#listOfRunningMembers(),
      ...listAdvice(),
    ]);
  }

  /**
   * Returns the condition because of which clients should leave this machine. An unusable disk is
   * none if no other machine of its data center is ready for them, because the clients of a local
   * load balancer would then lose what still works.
   */
  findReasonToYield(): HealthCondition | undefined {
    const { map } = this.#sources;
    const withoutCopies = findDataCenterWithoutCopies(map);
    if (withoutCopies !== undefined) return withoutCopies;
    const findOn = (member: MemberIndex) => {
      const kind = findReported(map.loadOf(member), 'yieldsClients');
      return kind && describeReported(kind, map.nameOf(member));
    };
    const live = map.listAlive().filter((member) => !map.isFar(member));
    const processes = map.processesOf(map.self).filter((member) => live.includes(member));
    const [reason] = processes.flatMap((member) => findOn(member) ?? []);
    if (reason === undefined) return undefined;
    const isReady = (member: MemberIndex) => {
      const isStarting = listReported(map.loadOf(member)).includes('starting');
      return !isStarting && findOn(member) === undefined;
    };
    const isFit = (member: MemberIndex) => map.processesOf(member).every(isReady);
    return live.some(isFit) ? reason : undefined;
  }

  tick(nowMs: number): void {
    if (nowMs - this.#loggedMs < LOG_INTERVAL_MS) return;
    this.#loggedMs = nowMs;
    const { log } = this.#sources;
    const current = new Map<string, HealthCondition>();
    for (const condition of this.#listOfRunningMembers()) {
      const { kind, name } = condition;
      const event = LOG_EVENTS[kind];
      if (event === undefined) continue;
      const id = `${kind} ${name}`;
      const level = CONDITION_RULES[kind].severity === 'note' ? 'info' : 'warn';
      const isNew = !this.#logged.has(id) && !current.has(id);
      if (isNew) log[level](event, { of: name, message: formatCondition(condition) });
      current.set(id, condition);
    }
    for (const [id, { kind, name }] of this.#logged) {
      if (!current.has(id)) log.info(`${kind} warning ended`, { of: name });
    }
    this.#logged = current;
  }

  #listOfRunningMembers(): HealthCondition[] {
    const { limits, map, own } = this.#sources;
    const others = map.present.filter((member) => member !== map.self && map.isRunning(member));
    return condenseSplit([
      ...own.list(),
      ...others.flatMap((member) => readReport(map, member)),
      ...findBrokenLinks(map),
      ...findLaggingDataCenters(map),
      ...findClusterConditions(map),
      ...findFullKeyspaces(map.topology, limits),
    ]);
  }
}

/**
 * Keeps only the first report of a split brain. Also drops the warnings about lost nodes, whose
 * advice would have the operators of each half discard the other half.
 */
function condenseSplit(conditions: HealthCondition[]): HealthCondition[] {
  const split = conditions.find(({ kind }) => kind === 'split-brain');
  if (split === undefined) return conditions;
  return [split, ...conditions.filter(({ kind }) => kind !== split.kind && kind !== 'lost-node')];
}

/** Returns the conditions that a member reports, plus `unreported` if it has sent no report. */
function readReport(map: ClusterMap, member: MemberIndex): HealthCondition[] {
  const name = map.nameOf(member);
  const { load } = map.gossip.heartbeat(member);
  const reported = listReported(load).map((kind) => {
    const condition = describeReported(kind, name);
    return withIndexName(condition, load.report?.indexChecksum, map.topology.indexes);
  });
  if (load.report !== undefined) return reported;
  const problem = `${name} has not reported whether its disk and its links work`;
  const advice = 'wait for its next heartbeat';
  return [...reported, { kind: 'unreported', name, problem, advice }];
}

function findRefusals(map: ClusterMap, served: ServedRequests): HealthCondition[] {
  const { majority } = reportExtents(served);
  const isMajorityRefused = majority !== undefined && !areAllServed(majority);
  if (areAllServed(served) && !isMajorityRefused) return [];
  const name = map.nameOf(map.self);
  const refusals = [
    areAllServed(served) ? [] : describeRefusals(served),
    isMajorityRefused ? describeMajorityRefusals(map, majority) : [],
  ].flat();
  const problem = `${name} rejects ${refusals.join(', and ')}`;
  const areEnoughAlive = served.hasQuorum && served.majority.reads === 'all';
  const advice = adviseOnRefusals(map, areEnoughAlive);
  return [{ kind: 'requests-refused', name, problem, advice }];
}

function describeRefusals({ reads, writes }: Extents): string {
  const refusals = Object.entries({ reads, writes }).flatMap(([requests, extent]) => {
    return extent === 'all' ? [] : `${requests} of ${extent === 'none' ? 'all' : 'some'} keys`;
  });
  return refusals.join(' and ');
}

function describeMajorityRefusals({ topology }: ClusterMap, { reads, writes }: Extents): string {
  const extent = reads === 'none' && writes === 'none' ? 'all' : 'some';
  return `${extent} commands that need a majority (${describeMajorityCommands(topology)})`;
}

function adviseOnRefusals(map: ClusterMap, areEnoughAlive: boolean): string {
  if (isInMinority(map)) return 'if another node serves, send the clients there';
  return areEnoughAlive ? 'make the disks of more nodes work' : 'bring the missing nodes back';
}
