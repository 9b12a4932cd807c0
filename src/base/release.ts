// The numbers by which nodes tell releases apart: release 0.N.0 has the number N. Every frame names
// the release of its sender, and the topology records the lowest release that all members have run.
// A node sends or stores a new format only if ClusterView.hasRelease() allows it, but always
// accepts that format, because other nodes may learn of the release first.
//
// Source: `metadata.version` of Kafka (KIP-778).

export const OWN_RELEASE = 5;

/** The oldest release that can share a cluster with this release. */
export const OLDEST_RELEASE = 3;

/** The first release with the messages for the rules of replication/register/. */
export const ATOMIC_KEYS_RELEASE = 4;

/** The first release whose commit log has references (storage/log/log-format.ts). */
export const LOG_REFERENCES_RELEASE = 4;

/** The first release that abridges entries (protocol/messages/repeated-values.ts). */
export const REPEATED_VALUES_RELEASE = 4;

/** The first release whose followers check the entries of raft/offer.ts. */
export const OFFERS_RELEASE = 4;

/** The first release whose remote reads serve paged strings (replication/strings/). */
export const PAGED_COPIES_RELEASE = 4;

/** The first release that chooses the mode of a keyspace by the kind of its clients. */
export const CLIENT_KINDS_RELEASE = 4;

/** The first release that reads introductions (protocol/wire/introduction.ts). */
export const INTRODUCTIONS_RELEASE = 5;

/** The first release that answers node/control/members/transfer-survey.ts. */
export const TRANSFER_REPORTS_RELEASE = 5;

/** The first release that compares only the keys that have changed since a sync point. */
export const SYNC_POINTS_RELEASE = 5;

/** The first release that sends slots as tables (replication/transfer/). */
export const TABLE_TRANSFER_RELEASE = 5;

/** The first release that replicates the size limit like any other setting. */
export const LIMIT_SETTINGS_RELEASE = 5;

/** Stands for all releases before OLDEST_RELEASE. */
export const UNSUPPORTED_RELEASE = 0;

export function formatRelease(release: number): string {
  return `0.${release}.0`;
}

/** Explains the refusal of a node whose release is older than the release of the cluster. */
export function explainOldRelease(node: string, clusterRelease: number) {
  const needed = formatRelease(clusterRelease);
  const why = `${node} runs a release before ${needed}, which is too old for this cluster`;
  const fix =
    clusterRelease > OLDEST_RELEASE
      ? `Start it with release ${needed}, which all members have run.`
      : `Stop all nodes and start them with release ${formatRelease(OWN_RELEASE)}, ` +
        `or upgrade all nodes to ${needed} first.`;
  return { why, fix };
}
