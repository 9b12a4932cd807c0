// The numbers by which nodes tell releases apart: release 0.N.0 has the number N. Every frame names
// the release of its sender, and the topology records the release to which the cluster has risen.
// A node sends or stores a new format only if ClusterView.hasRelease() allows it, but always
// accepts that format, because other nodes may learn of the release first.
//
// Source: `metadata.version` of Kafka (KIP-778).

export const OWN_RELEASE = 8;

/** What users notice to be off until OWN_RELEASE is recorded. */
export const NEW_FEATURES =
  'queries that see whole transactions, messages that follow their writes between data ' +
  'centers, expiries as changes for IF unchanged, and the builds of other nodes in FT.INFO';

/** The oldest release that can share a cluster with this release. */
export const OLDEST_RELEASE = 7;

/** Stands for 0.3.0 and earlier releases, whose frames and topologies name no release. */
export const UNNUMBERED_RELEASE = 3;

// A backup names the release that its contents need (admin/backup/needed-release.ts).

/** The first release whose topology has search indexes (topology/index-records.ts). */
export const SEARCH_RELEASE = 6;

/** The first release that stores JSON documents (base/data-types.ts). */
export const JSON_RELEASE = 6;

/** The first release with active-active keyspaces (dynamo/protocol/keyspace.ts). */
export const ACTIVE_ACTIVE_RELEASE = 7;

/** The first release with aliases, GEO fields and separated fields (search/definition.ts). */
export const SCHEMA_RELEASE = 7;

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
