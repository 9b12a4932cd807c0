// Searches for unreachable members until the node is closed. If all nodes of a cluster got new
// addresses while they were stopped, they find each other through their seeds: the addresses in
// `--join` or in the member list.

import { hasCode } from '../../base/errors.ts';
import { asAddress, haveSameOrigin } from '../../base/ids.ts';
import type { TopologyReport } from '../../cluster/node/control/members/member-changes.ts';
import type { Node } from '../../cluster/node/node.ts';
import type { Stage } from '../../server/reports/process-view.ts';

/** Initial and maximum interval between searches for members that do not respond. */
const SEARCH_MS = 1_000;
const SEARCH_MS_MAX = 15_000;

/** The part of `/v1/status` that the search reads. */
export interface SeedStatus {
  readonly clusterUuid?: string | undefined;
  readonly self: { readonly stage: Stage };
  readonly members: readonly { readonly peerAddress: string }[];
}

/** The requests to one seed. They reject if it does not respond. */
export interface Seed {
  readStatus(): Promise<SeedStatus>;
  readTopology(): Promise<TopologyReport>;
}

export interface SearchDependencies {
  listSeeds(): Promise<readonly Seed[]>;
  sleep(ms: number): Promise<void>;
  isClosed(): boolean;
}

export async function searchMembers(node: Node, dependencies: SearchDependencies): Promise<void> {
  const learnFrom = async (seed: Seed) => {
    if (node.addressGuard.move !== undefined) return await helpMove(node, seed);
    node.members.learnAddresses(await seed.readTopology());
  };
  const search = async () => Promise.allSettled((await dependencies.listSeeds()).map(learnFrom));
  if (node.addressGuard.move !== undefined) await Promise.allSettled([search()]);
  for (let pauseMs = SEARCH_MS; ; pauseMs = Math.min(2 * pauseMs, SEARCH_MS_MAX)) {
    if (node.addressGuard.move !== undefined) pauseMs = SEARCH_MS;
    await dependencies.sleep(pauseMs);
    if (dependencies.isClosed()) return;
    if (!node.members.isAnyMissing) pauseMs = SEARCH_MS;
    else await Promise.allSettled([search()]);
  }
}

/**
 * For a node whose address has changed: passes the seed's members to the address guard, and
 * confirms the seed if it is a serving member of the same cluster.
 */
async function helpMove({ addressGuard, cluster }: Node, seed: Seed): Promise<void> {
  try {
    const { clusterUuid, members, self } = await seed.readStatus();
    const own = cluster.status().clusterUuid;
    if (own !== undefined && !haveSameOrigin(clusterUuid, own)) return;
    const present = members.map(({ peerAddress }) => ({ peerAddress: asAddress(peerAddress) }));
    addressGuard.move?.addCandidates(present);
    if (self.stage !== 'serving') return;
    if (own === undefined || clusterUuid === own) addressGuard.move?.confirmSeed();
  } catch (error) {
    // A user may have the right to add nodes without the right to read the status.
    if (!hasCode(error, 'NOT_PERMITTED')) throw error;
    addressGuard.move?.confirmSeed();
  }
}
