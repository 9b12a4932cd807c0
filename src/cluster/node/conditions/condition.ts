// The one list of what can be wrong with a cluster. The status, /readyz, safe-to-stop, the metrics,
// the alerts and the console have no rules of their own: they read the rows of this table.
//
//   engine, links, process ──► own conditions ──► gossip ──► reported conditions ─┐
//                                    └────────────────────────────────────────────┼──► the list
//   topology, failure detector, clocks ──► conditions of the cluster ─────────────┘
//
// docs/operating/troubleshoot.md has a line for each kind, and deploy/alerts.yaml an alert for
// each kind that is more than a note.

import type { ServedRequests } from '../served-requests.ts';

/**
 * A `note` is advice for a healthy cluster. A `critical` condition makes requests fail or wait, or
 * makes replicas diverge.
 */
export const SEVERITIES = ['critical', 'warning', 'note'] as const;

export type Severity = (typeof SEVERITIES)[number];

export interface ConditionRule {
  readonly severity: Severity;
  /** The member does not count as a copy when an operator asks whether another member may stop. */
  readonly isNoCopy?: true;
  /** The member is not ready, unless no machine near it is in a better state. */
  readonly yieldsClients?: true;
}

const UNUSABLE_DISK = {
  severity: 'critical',
  isNoCopy: true,
  yieldsClients: true,
} as const;

const RULES = {
  'split-brain': { severity: 'critical' },
  'requests-refused': { severity: 'critical' },
  'stalled-leader': { severity: 'critical' },
  overloaded: { severity: 'critical' },
  'data-center-away': { severity: 'warning' },
  'data-center-lag': { severity: 'warning' },
  minority: { severity: 'warning' },
  down: { severity: 'warning' },
  unreachable: { severity: 'warning' },
  'broken-link': { severity: 'warning' },
  starting: { severity: 'warning' },
  unreported: { severity: 'warning' },
  'missing-process': { severity: 'warning' },
  'disk-read-only': UNUSABLE_DISK,
  'disk-failing': UNUSABLE_DISK,
  'disk-frozen': UNUSABLE_DISK,
  'no-descriptors': UNUSABLE_DISK,
  // Reads and deletes work on a full disk, so the member keeps its clients.
  'disk-full': { severity: 'critical', isNoCopy: true },
  'disk-low': { severity: 'warning' },
  'move-paused': { severity: 'warning' },
  damage: { severity: 'warning', isNoCopy: true },
  'repaired-damage': { severity: 'note' },
  rebuilding: { severity: 'warning' },
  'client-limit': { severity: 'warning' },
  'index-full': { severity: 'critical' },
  'index-nearly-full': { severity: 'warning' },
  'index-lag': { severity: 'warning' },
  maxmemory: { severity: 'critical' },
  'command-limit': { severity: 'warning' },
  'script-limit': { severity: 'warning' },
  'subscription-limit': { severity: 'warning' },
  'transaction-limit': { severity: 'warning' },
  'result-limit': { severity: 'warning' },
  clock: { severity: 'warning' },
  certificate: { severity: 'warning' },
  security: { severity: 'warning' },
  keyspace: { severity: 'warning' },
  'copies-given-up': { severity: 'warning' },
  'lost-node': { severity: 'warning' },
  'other-cluster': { severity: 'warning' },
  'copied-disk': { severity: 'warning' },
  'set-aside': { severity: 'warning' },
  'unfinished-restore': { severity: 'warning' },
  restoring: { severity: 'note' },
  upgrade: { severity: 'note' },
  // A cluster that never had more nodes is in its intended state.
  copies: { severity: 'note' },
  // Only further definitions are rejected, and a cluster may stay near the limit for good.
  'definition-limit': { severity: 'note' },
  order: { severity: 'note' },
  placement: { severity: 'note' },
  scaling: { severity: 'note' },
} as const satisfies Record<string, ConditionRule>;

export type ConditionKind = keyof typeof RULES;

export const CONDITION_RULES: Readonly<Record<ConditionKind, ConditionRule>> = RULES;

/** The fraction of a limit from which on the limit has a condition. */
export const NEAR_LIMIT_SHARE = 0.9;

export interface ConditionText {
  /** A clause that says what is wrong, such as "the disk of n2 is full". */
  readonly problem: string;
  /** A clause that says what an operator should do. */
  readonly advice: string;
}

export interface HealthCondition extends ConditionText {
  readonly kind: ConditionKind;
  /** The node, the data center, the address or the keyspace that the condition concerns. */
  readonly name: string;
  /** The command with which the advice ends, for a data center that is lost for good. */
  readonly command?: string;
}

export function formatCondition({ problem, advice }: ConditionText): string {
  return `${problem}: ${advice}`;
}

export function severityOf({ kind }: Pick<HealthCondition, 'kind'>): Severity {
  return CONDITION_RULES[kind].severity;
}

/** Returns the conditions with the worst first, and otherwise in their order. */
export function sortConditions(conditions: readonly HealthCondition[]): HealthCondition[] {
  const rankOf = (condition: HealthCondition) => SEVERITIES.indexOf(severityOf(condition));
  return conditions.toSorted((a, b) => rankOf(a) - rankOf(b));
}

export const VERDICTS = ['healthy', 'degraded', 'unhealthy'] as const;

export type HealthVerdict = (typeof VERDICTS)[number];

/** A cluster is `unhealthy` if it refuses all reads or all writes. */
export function judgeHealth(
  conditions: readonly Pick<HealthCondition, 'kind'>[],
  { reads, writes }: Pick<ServedRequests, 'reads' | 'writes'>,
): HealthVerdict {
  if (reads === 'none' || writes === 'none') return 'unhealthy';
  const isServed = reads === 'all' && writes === 'all';
  return isServed && conditions.every((each) => severityOf(each) === 'note')
    ? 'healthy'
    : 'degraded';
}

const NAMES_MAX = 5;

/** Lists the first few names, and counts the others. */
export function formatNames(all: readonly string[]): string {
  const names = all.slice(0, NAMES_MAX);
  if (all.length > NAMES_MAX) names.push(`${all.length - NAMES_MAX} more`);
  return names.join(', ');
}
