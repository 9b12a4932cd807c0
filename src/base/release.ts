// The numbers by which nodes tell releases apart: release 0.N.0 has the number N. Every frame names
// the release of its sender, and the topology records the release to which the cluster has risen.
// A node sends or stores a new format only if ClusterView.hasRelease() allows it, but always
// accepts that format, because other nodes may learn of the release first.
//
// Source: `metadata.version` of Kafka (KIP-778).

export const OWN_RELEASE = 8;

/** What users notice to be off until OWN_RELEASE is recorded. */
export const NEW_FEATURES =
  'active-active keyspaces, GEO fields, index aliases, read leases, fast listings by prefix, ' +
  'and the savings between data centers';

/** The oldest release that can share a cluster with this release. */
export const OLDEST_RELEASE = 6;

/** Stands for 0.3.0 and earlier releases, whose frames and topologies name no release. */
export const UNNUMBERED_RELEASE = 3;

/** The first release whose topology has search indexes (topology/index-records.ts). */
export const SEARCH_RELEASE = 6;

/** The first release that stores JSON documents (base/data-types.ts). */
export const JSON_RELEASE = 6;

/**
 * The first release that reports the deletes since a restore (keyspace/bulk-load/deleted-slots.ts).
 */
export const RESTORE_SURVEY_RELEASE = 7;

/** The first release whose nodes check their own data center (leader/proposals/home-check.ts). */
export const HOME_CHECK_RELEASE = 7;

/** The first release whose leaders tell when a locked key was deleted (replica/erased-keys.ts). */
export const ERASED_TIME_RELEASE = 7;

/** The first release that relays log entries and calls between servers (wire/relayable.ts). */
export const RELAY_RELEASE = 7;

/** The first release with standby members (topology/data-centers/standby-members.ts). */
export const STANDBY_RELEASE = 7;

/** The first release that opens compressed and fragmented frames (protocol/wire/envelope.ts). */
export const ENVELOPE_RELEASE = 7;

/** The first release whose heartbeats have the lag of data centers (reported-lags.ts). */
export const LAG_REPORT_RELEASE = 7;

/** The first release that ends when it is told that it is lost (identity/address-guard.ts). */
export const LOSS_NOTICE_RELEASE = 7;

/** The first release that fetches slots for its neighbours (transfer/first-copies.ts). */
export const FIRST_COPY_RELEASE = 7;

/** The first release whose `local-quorum` can spare one of two copies (quorum-requirement.ts). */
export const LOCAL_SPARE_RELEASE = 7;

/** The first release with active-active keyspaces (dynamo/protocol/keyspace.ts). */
export const ACTIVE_ACTIVE_RELEASE = 7;

/** The first release that confirms reads by the digests of slots (reads/vouching.ts). */
export const SLOT_DIGEST_RELEASE = 7;

/** The first release that lists the changes of several prefixes (feed/change-listing.ts). */
export const FEED_PREFIXES_RELEASE = 7;

/** The first release whose feed asks replicas for versions and pages (feed/merged-read.ts). */
export const FEED_VERSIONS_RELEASE = 7;

/** The first release that reads tables with a prefix index (sstable/prefix-index.ts). */
export const PREFIX_INDEX_RELEASE = 7;

/** The first release with aliases, GEO fields and separated fields (search/definition.ts). */
export const SCHEMA_RELEASE = 7;

/** The first release that passes on the commands of cursors (search/cursor-requests.ts). */
export const CURSOR_RELEASE = 7;

export function formatRelease(release: number): string {
  return `0.${release}.0`;
}

/** Whether a node of this release is refused by a cluster that has recorded `clusterRelease`. */
export function isTooOld(release: number, clusterRelease: number): boolean {
  return release < Math.max(clusterRelease, OLDEST_RELEASE);
}

/** Explains the refusal of a node whose release is too old. */
export function explainOldRelease(node: string, clusterRelease: number) {
  const needed = formatRelease(Math.max(clusterRelease, OLDEST_RELEASE));
  const why = `${node} runs a release before ${needed}, which is too old for this cluster`;
  const fix =
    clusterRelease >= OLDEST_RELEASE
      ? `Start it with release ${needed}, which all members have run.`
      : 'Stop all nodes and start them with the release of the newest node, ' +
        `or upgrade the older nodes to ${needed} first.`;
  return { why, fix };
}
