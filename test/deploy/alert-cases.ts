// Test cases for deploy/alerts.yaml: the series that Prometheus has scraped, and the alerts that
// must fire. Values use promtool's notation: `0+60x30` starts at 0 and increases by 60, thirty
// times.

import type { ConditionKind } from '../../src/cluster/node/conditions/condition.ts';

type Labels = Readonly<Record<string, string>>;

export interface AlertCase {
  readonly name: string;
  readonly series: Readonly<Record<string, string>>;
  readonly after: string;
  /** Maps the name of each firing alert to its label sets. */
  readonly fires: Readonly<Record<string, readonly Labels[]>>;
}

const JOB = { job: 'kvorum' };
const critical = { severity: 'critical' };
const warning = { severity: 'warning' };

/** Returns the series with which n1 and n2 both report a condition. */
function conditionSeries(kind: string, name: string, values: string) {
  const of = (instance: string) => {
    return `kvorum_condition{job="kvorum", instance="${instance}", kind="${kind}", name="${name}"}`;
  };
  return { [of('n1')]: values, [of('n2')]: values };
}

/** Returns a case in which a lasting condition of n3 raises exactly one alert. */
function caseOf(kind: ConditionKind, alert: string, labels: Labels): AlertCase {
  const series = conditionSeries(kind, 'n3', '1x5');
  return {
    name: kind,
    after: '3h',
    series,
    fires: { [alert]: [{ ...JOB, name: 'n3', ...labels }] },
  };
}

/** Like caseOf(), for an alert that covers several kinds and therefore has the kind as a label. */
function casesOf(kinds: readonly ConditionKind[], alert: string, labels: Labels): AlertCase[] {
  return kinds.map((kind) => caseOf(kind, alert, { kind, ...labels }));
}

/** The name of each case is the kind of its condition. */
export const CONDITION_CASES: readonly AlertCase[] = [
  caseOf('stalled-leader', 'KvorumLeaderStalled', warning),
  caseOf('data-center-away', 'KvorumDataCenterAway', critical),
  caseOf('data-center-lag', 'KvorumDataCenterLags', warning),
  caseOf('minority', 'KvorumNodeInMinority', warning),
  caseOf('unreachable', 'KvorumNodeUnreachable', warning),
  ...casesOf(['down', 'missing-process'], 'KvorumNodeDown', warning),
  caseOf('broken-link', 'KvorumLinkBroken', critical),
  ...casesOf(
    ['disk-read-only', 'disk-failing', 'disk-frozen', 'no-descriptors'],
    'KvorumStorageFailed',
    critical,
  ),
  caseOf('disk-full', 'KvorumDiskFull', critical),
  caseOf('disk-low', 'KvorumDiskNearlyFull', warning),
  caseOf('move-paused', 'KvorumMovePaused', warning),
  ...casesOf(['damage', 'repaired-damage'], 'KvorumDataDamaged', warning),
  ...casesOf(['rebuilding', 'copies-given-up'], 'KvorumCopiesMissing', warning),
  caseOf('copies', 'KvorumTooFewHosts', warning),
  caseOf('client-limit', 'KvorumClientsRefused', warning),
  caseOf('index-full', 'KvorumIndexFull', critical),
  caseOf('index-lag', 'KvorumIndexLags', warning),
  caseOf('maxmemory', 'KvorumMaxmemoryReached', critical),
  ...casesOf(
    [
      'command-limit',
      'index-nearly-full',
      'result-limit',
      'script-limit',
      'subscription-limit',
      'transaction-limit',
    ],
    'KvorumLimitNear',
    warning,
  ),
  caseOf('certificate', 'KvorumCertificateEnds', warning),
  caseOf('clock', 'KvorumClockWrong', warning),
  caseOf('keyspace', 'KvorumSettingsDiffer', warning),
  ...casesOf(['other-cluster', 'copied-disk', 'lost-node'], 'KvorumForeignNode', warning),
  ...casesOf(
    ['overloaded', 'security', 'set-aside', 'starting', 'unfinished-restore', 'unreported'],
    'KvorumNeedsAttention',
    warning,
  ),
  {
    name: 'split-brain',
    after: '3h',
    series: {
      ...conditionSeries('split-brain', 'n1', '1x5'),
      ...conditionSeries('split-brain', 'n3', '1x5'),
    },
    fires: { KvorumSplitBrain: [{ ...JOB, ...critical }] },
  },
  {
    name: 'requests-refused',
    after: '3h',
    series: {
      ...conditionSeries('requests-refused', 'n1', '1x5'),
      'kvorum_serving{job="kvorum", instance="n1"}': '1x5',
      'kvorum_writes_served{job="kvorum", instance="n1", keys="all"}': '0x5',
    },
    fires: { KvorumKeysRefused: [{ ...JOB, ...critical }] },
  },
];

export const ALERT_CASES: readonly AlertCase[] = [
  {
    name: 'a leader has stepped down between two scrapes',
    after: '30m',
    fires: { KvorumLeaderSteppedDown: [{ ...JOB, ...warning, instance: 'n2' }] },
    series: {
      'kvorum_leader_stalls_total{job="kvorum", instance="n2"}': '0x25 1x10',
      'kvorum_leader_stalls_total{job="kvorum", instance="n3"}': '0x5 1x30',
    },
  },
  {
    name: 'a healthy cluster in which one node was restarted',
    after: '30m',
    fires: {},
    series: {
      ...conditionSeries('down', 'n3', '_x26 1 1 1 1 stale'),
      ...conditionSeries('starting', 'n3', '_x30 1'),
      ...conditionSeries('rebuilding', 'n3', '1x60'),
      ...conditionSeries('order', 'default', '1x60'),
      'up{job="kvorum", instance="n2"}': '1x9 0 1x50',
      'kvorum_serving{job="kvorum", instance="n2"}': '1x9 0 1x50',
      'kvorum_reads_served{job="kvorum", instance="n1", keys="all"}': '1x60',
      'kvorum_reads_served{job="kvorum", instance="n2", keys="all"}': '1x9 0 1x50',
      'kvorum_writes_served{job="kvorum", instance="n1", keys="all"}': '1x60',
      'kvorum_scrub_checked_timestamp_seconds{job="kvorum", instance="n1"}': '0x60',
      'kvorum_restore_point_timestamp_seconds{job="kvorum", instance="n1"}': '1+60x60',
      'kvorum_restore_point_timestamp_seconds{job="kvorum", instance="n2"}': '1x60',
      'kvorum_restore_point_interval_seconds{job="kvorum", instance="n1"}': '60x60',
      'kvorum_logins_failed_total{job="kvorum", instance="n1"}': '0+2x60',
      'kvorum_reaping_waits{job="kvorum", instance="n1", node="n2"}': '0x9 70 0x50',
      'kvorum_requests_refused_total{job="kvorum", instance="n1", class="read"}': '7x60',
      'kvorum_member_busy_ratio{job="kvorum", instance="n1", member="n2"}': '0.6x60',
      'kvorum_write_duration_seconds_bucket{job="kvorum", instance="n1", le="0.01"}': '0+600x60',
      'kvorum_write_duration_seconds_bucket{job="kvorum", instance="n1", le="+Inf"}': '0+600x60',
    },
  },
  {
    name: 'restore points have stopped, and another cluster has never had any',
    after: '30m',
    series: {
      'kvorum_restore_point_timestamp_seconds{job="kvorum", instance="n1"}': '1+60x10 601x50',
      'kvorum_restore_point_interval_seconds{job="kvorum", instance="n1"}': '60x60',
      'kvorum_restore_point_timestamp_seconds{job="other", instance="n1"}': '0x60',
      'kvorum_restore_point_interval_seconds{job="other", instance="n1"}': '0x60',
    },
    fires: { KvorumRestorePointOld: [{ ...JOB, ...warning }] },
  },
  {
    name: 'one of two backup jobs has stopped, and a third location has a single backup',
    after: '30m',
    series: {
      'kvorum_restore_point_timestamp_seconds{job="kvorum"}': '1+60x60',
      'kvorum_restore_point_interval_seconds{job="kvorum"}': '60x60',
      'kvorum_backup_location_timestamp_seconds{job="kvorum", location="/running"}': '1+60x60',
      'kvorum_backup_location_interval_seconds{job="kvorum", location="/running"}': '60x60',
      'kvorum_backup_location_timestamp_seconds{job="kvorum", location="/stopped"}': '1x60',
      'kvorum_backup_location_interval_seconds{job="kvorum", location="/stopped"}': '60x60',
      'kvorum_backup_location_timestamp_seconds{job="kvorum", location="/single"}': '1x60',
      'kvorum_backup_location_interval_seconds{job="kvorum", location="/single"}': '0x60',
    },
    fires: { KvorumRestorePointOld: [{ ...JOB, ...warning, location: '/stopped' }] },
  },
  {
    name: 'a consumer has stopped, and one node has missed the progress of another consumer',
    after: '40m',
    series: {
      'kvorum_consumer_lag_seconds{job="kvorum", consumer="stopped"}': '0+60x60',
      'kvorum_consumer_retention_seconds{job="kvorum", consumer="stopped"}': '3600x60',
      'kvorum_consumer_lag_seconds{job="kvorum", instance="n1", consumer="index"}': '2x60',
      'kvorum_consumer_lag_seconds{job="kvorum", instance="n2", consumer="index"}': '0+60x60',
      'kvorum_consumer_retention_seconds{job="kvorum", consumer="index"}': '3600x60',
      'kvorum_consumer_lag_seconds{job="kvorum", consumer="backup-0123abcd"}': '86000+60x60',
      'kvorum_consumer_retention_seconds{job="kvorum", consumer="backup-0123abcd"}': '172800x60',
    },
    fires: { KvorumConsumerLags: [{ ...JOB, ...warning, consumer: 'stopped' }] },
  },
  {
    name: 'each data center refuses the keyspace of the other',
    after: '10m',
    series: {
      'kvorum_serving{job="kvorum", instance="n1"}': '1x60',
      'kvorum_reads_served{job="kvorum", instance="n1", keys="all"}': '0x60',
    },
    fires: {},
  },
  {
    name: 'a node stands by until its data center is added',
    after: '10m',
    series: {
      'kvorum_serving{job="kvorum", instance="n4"}': '0x60',
      'kvorum_healthy{job="kvorum", instance="n4"}': '1x60',
    },
    fires: {},
  },
  {
    name: 'two of three nodes are dead',
    after: '10m',
    series: {
      'up{job="kvorum", instance="n2"}': '0x60',
      'kvorum_serving{job="kvorum", instance="n1"}': '0x60',
      'kvorum_reads_served{job="kvorum", instance="n1", keys="all"}': '0x60',
    },
    fires: {
      KvorumKeysRefused: [{ ...JOB, ...critical }],
      KvorumNodeSilent: [{ ...JOB, ...warning, instance: 'n2' }],
      KvorumNodeNotServing: [{ ...JOB, ...critical, instance: 'n1' }],
    },
  },
  {
    name: 'more requests than the nodes can handle',
    after: '30m',
    series: {
      'kvorum_requests_refused_total{job="kvorum", instance="n1", class="read"}': '0+60x60',
      'kvorum_member_busy_ratio{job="kvorum", instance="n1", member="n2"}': '0.9x60',
      'kvorum_member_busy_ratio{job="kvorum", instance="n2", member="n2"}': '0.9x60',
      'kvorum_write_duration_seconds_bucket{job="kvorum", instance="n1", le="0.1"}': '0+600x60',
      'kvorum_write_duration_seconds_bucket{job="kvorum", instance="n1", le="1"}': '0+900x60',
      'kvorum_write_duration_seconds_bucket{job="kvorum", instance="n1", le="+Inf"}': '0+900x60',
    },
    fires: {
      KvorumOverloaded: [{ ...JOB, ...critical, instance: 'n1' }],
      KvorumBusy: [{ ...JOB, ...warning, member: 'n2' }],
      KvorumWritesSlow: [{ ...JOB, ...warning, instance: 'n1' }],
    },
  },
  {
    name: 'a password is wrong',
    after: '30m',
    series: {
      'kvorum_logins_failed_total{job="kvorum", instance="n3"}': '0+30x60',
    },
    fires: {
      KvorumLoginsFail: [{ ...JOB, ...warning, instance: 'n3' }],
    },
  },
];

/** Cases for alerts that fire only after hours or days. */
export const SLOW_ALERT_CASES: readonly AlertCase[] = [
  {
    name: 'a node that other nodes depend on is down for weeks',
    after: '400h',
    series: {
      'kvorum_reaping_waits{job="kvorum", instance="n1", node="n2"}': '40x500',
      'kvorum_scrub_checked_timestamp_seconds{job="kvorum", instance="n1"}': '1x500',
    },
    fires: {
      KvorumDeletesNotPurged: [{ ...JOB, ...warning, instance: 'n1', node: 'n2' }],
      KvorumDataUnchecked: [{ ...JOB, ...warning, instance: 'n1' }],
    },
  },
];
