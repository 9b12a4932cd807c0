// Test cases for deploy/alerts.yaml: the series that Prometheus has scraped, and the alerts that
// must fire. Values use promtool's notation: `0+60x30` starts at 0 and increases by 60, thirty
// times.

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

export const ALERT_CASES: readonly AlertCase[] = [
  {
    name: 'a node that is cut off does not report the other nodes as down',
    after: '30m',
    fires: {
      KvorumNodeInMinority: [{ ...JOB, ...warning, instance: 'n1' }],
      KvorumNodeUnreachable: [{ ...JOB, ...warning, cause: 'secret' }],
    },
    series: {
      'kvorum_in_minority{job="kvorum", instance="n1"}': '1x60',
      'kvorum_members_by_state{job="kvorum", instance="n1", state="down"}': '2x60',
      'kvorum_members_unreachable{job="kvorum", instance="n1", cause="secret"}': '2x60',
      'kvorum_members_unreachable{job="kvorum", instance="n1", cause="network"}': '0x60',
    },
  },
  {
    name: 'a leader is stalled, and another leader has stepped down between two scrapes',
    after: '30m',
    fires: {
      KvorumLeaderStalled: [
        { ...JOB, ...warning, instance: 'n1' },
        { ...JOB, ...warning, instance: 'n2' },
      ],
    },
    series: {
      'kvorum_groups_stalled{job="kvorum", instance="n1"}': '0x29 1x5',
      'kvorum_leader_stalls_total{job="kvorum", instance="n2"}': '0x25 1x10',
      'kvorum_leader_stalls_total{job="kvorum", instance="n3"}': '0x5 1x30',
    },
  },
  {
    name: 'a healthy cluster in which one node was restarted',
    after: '30m',
    fires: {},
    series: {
      'up{job="kvorum", instance="n2"}': '1x9 0 1x50',
      'kvorum_serving{job="kvorum", instance="n2"}': '1x9 0 1x50',
      'kvorum_reads_served{job="kvorum", instance="n1", keys="all"}': '1x60',
      'kvorum_reads_served{job="kvorum", instance="n2", keys="all"}': '1x9 0 1x50',
      'kvorum_writes_served{job="kvorum", instance="n1", keys="all"}': '1x60',
      'kvorum_members_by_state{job="kvorum", instance="n1", state="down"}': '0x9 1 0x50',
      'kvorum_engine_state{job="kvorum", instance="n1", state="open"}': '1x60',
      'kvorum_engine_state{job="kvorum", instance="n1", state="disk-full"}': '0x60',
      'kvorum_engine_state{job="kvorum", instance="n1", state="poisoned"}': '0x60',
      'kvorum_disk_free_bytes{job="kvorum", instance="n1"}': '50000x60',
      'kvorum_disk_reserved_bytes{job="kvorum", instance="n1"}': '2000x60',
      'kvorum_scrub_damage_found_total{job="kvorum", instance="n1"}': '3x60',
      'kvorum_scrub_checked_timestamp_seconds{job="kvorum", instance="n1"}': '0x60',
      'kvorum_refilling_slots{job="kvorum", instance="n1"}': '5000x5 0x55',
      'kvorum_restore_point_timestamp_seconds{job="kvorum", instance="n1"}': '1+60x60',
      'kvorum_restore_point_timestamp_seconds{job="kvorum", instance="n2"}': '1x60',
      'kvorum_restore_point_interval_seconds{job="kvorum", instance="n1"}': '60x60',
      'kvorum_logins_failed_total{job="kvorum", instance="n1"}': '0+2x60',
      'kvorum_reaping_waits{job="kvorum", instance="n1", node="n2"}': '0x9 70 0x50',
      'kvorum_requests_refused_total{job="kvorum", instance="n1", class="read"}': '7x60',
      'kvorum_member_busy_ratio{job="kvorum", instance="n1", member="n2"}': '0.6x60',
      'kvorum_member_clock_ahead_seconds{job="kvorum", instance="n1", member="n2"}': '-0.2x60',
      'kvorum_member_keyspaces_differing{job="kvorum", instance="n1", member="n2"}': '0x60',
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
    name: 'two of three nodes are dead',
    after: '10m',
    series: {
      'up{job="kvorum", instance="n2"}': '0x60',
      'kvorum_serving{job="kvorum", instance="n1"}': '0x60',
      'kvorum_reads_served{job="kvorum", instance="n1", keys="all"}': '0x60',
      'kvorum_members_by_state{job="kvorum", instance="n1", state="down"}': '2x60',
    },
    fires: {
      KvorumKeysRefused: [{ ...JOB, ...critical }],
      KvorumNodeSilent: [{ ...JOB, ...warning, instance: 'n2' }],
      KvorumNodeNotServing: [{ ...JOB, ...critical, instance: 'n1' }],
      KvorumNodeDown: [{ ...JOB, ...warning }],
    },
  },
  {
    name: 'one disk is full, one has failed, and one returns corrupt data',
    after: '10m',
    series: {
      'kvorum_engine_state{job="kvorum", instance="n1", state="disk-full"}': '1x60',
      'kvorum_disk_free_bytes{job="kvorum", instance="n1"}': '1000x60',
      'kvorum_disk_reserved_bytes{job="kvorum", instance="n1"}': '2000x60',
      'kvorum_engine_state{job="kvorum", instance="n2", state="poisoned"}': '1x60',
      'kvorum_scrub_damage_found_total{job="kvorum", instance="n3"}': '0x5 2x55',
    },
    fires: {
      KvorumDiskFull: [{ ...JOB, ...critical, instance: 'n1', state: 'disk-full' }],
      KvorumDiskNearlyFull: [{ ...JOB, ...warning, instance: 'n1' }],
      KvorumStorageFailed: [{ ...JOB, ...critical, instance: 'n2', state: 'poisoned' }],
      KvorumDataDamaged: [{ ...JOB, ...warning, instance: 'n3' }],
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
    name: 'a certificate, a clock, a configuration and a password are wrong',
    after: '30m',
    series: {
      'kvorum_logins_failed_total{job="kvorum", instance="n3"}': '0+30x60',
      'kvorum_certificate_ends_timestamp_seconds{job="kvorum", instance="n1"}': '864000x60',
      'kvorum_certificate_ends_timestamp_seconds{job="kvorum", instance="n2"}': '8640000x60',
      'kvorum_member_clock_ahead_seconds{job="kvorum", instance="n1", member="n3"}': '-3600x60',
      'kvorum_member_keyspaces_differing{job="kvorum", instance="n1", member="n3"}': '1x60',
    },
    fires: {
      KvorumCertificateEnds: [{ ...JOB, ...warning, instance: 'n1' }],
      KvorumClockWrong: [{ ...JOB, ...warning, member: 'n3' }],
      KvorumLoginsFail: [{ ...JOB, ...warning, instance: 'n3' }],
      KvorumSettingsDiffer: [{ ...JOB, ...warning, member: 'n3' }],
    },
  },
];

/** Cases for alerts that fire only after hours or days. */
export const SLOW_ALERT_CASES: readonly AlertCase[] = [
  {
    name: 'three nodes on two hosts',
    after: '3h',
    series: {
      'kvorum_members{job="kvorum", instance="n1"}': '3x5',
      'kvorum_keyspace_copies_missing{job="kvorum", instance="n1", keyspace="default"}': '1x5',
      'kvorum_keyspace_copies_missing{job="kvorum", instance="n2", keyspace="default"}': '1x5',
      'kvorum_keyspace_copies_missing{job="kvorum", instance="n1", keyspace="pair"}': '0x5',
    },
    fires: { KvorumTooFewHosts: [{ ...JOB, ...warning, keyspace: 'default' }] },
  },
  {
    name: 'a single node',
    after: '3h',
    series: {
      'kvorum_members{job="kvorum", instance="n1"}': '1x5',
      'kvorum_keyspace_copies_missing{job="kvorum", instance="n1", keyspace="default"}': '2x5',
    },
    fires: {},
  },
  {
    name: 'a single machine with two processes',
    after: '3h',
    series: {
      'kvorum_members{job="kvorum", instance="n1", process="n1"}': '2x5',
      'kvorum_members{job="kvorum", instance="n1", process="n1~2"}': '2x5',
      'kvorum_keyspace_copies_missing{job="kvorum", instance="n1", keyspace="default"}': '2x5',
    },
    fires: {},
  },
  {
    name: 'a node that other nodes depend on is down for weeks',
    after: '400h',
    series: {
      'kvorum_refilling_slots{job="kvorum", instance="n1"}': '900x500',
      'kvorum_reaping_waits{job="kvorum", instance="n1", node="n2"}': '40x500',
      'kvorum_scrub_checked_timestamp_seconds{job="kvorum", instance="n1"}': '1x500',
    },
    fires: {
      KvorumCopiesMissing: [{ ...JOB, ...warning, instance: 'n1' }],
      KvorumDeletesNotPurged: [{ ...JOB, ...warning, instance: 'n1', node: 'n2' }],
      KvorumDataUnchecked: [{ ...JOB, ...warning, instance: 'n1' }],
    },
  },
];
