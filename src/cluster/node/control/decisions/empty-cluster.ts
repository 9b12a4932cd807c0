// Finds out whether the cluster has no keys. Its slots can then be placed in copysets for free.

import { countStoredKeys } from '../../../../dynamo/local-data/local-keys.ts';
import type { NodeEngine } from '../../../../dynamo/local-data/node-engine.ts';
import { BOOLEAN, EMPTY } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ServerLink } from '../../server-link.ts';

/** Asks whether the receiver has no keys. */
export const IS_EMPTY = new PeerCall('is-empty', { request: EMPTY, response: BOOLEAN });
/** A starting node may be slow, and without its response the cluster keeps its many groups. */
const RESPONSE_TIMEOUT_MS = 5_000;

interface EmptyClusterDependencies {
  readonly map: ClusterMap;
  readonly engine: Pick<NodeEngine, 'countIn' | 'digests'>;
  readonly servers: ServerLink;
}

/** Returns a function that resolves with true only if every member reports that it has no keys. */
export function createEmptyClusterCheck(
  dependencies: EmptyClusterDependencies,
): () => Promise<boolean> {
  const { servers } = dependencies;
  servers.handle(IS_EMPTY, () => !hasKeys(dependencies));
  return async () => {
    if (hasKeys(dependencies)) return false;
    const request = IS_EMPTY.encode(null);
    const options = { budgetMs: RESPONSE_TIMEOUT_MS };
    const responses = (await servers.broadcast(request, options)) ?? [];
    return responses.filter((isEmpty) => isEmpty).length === servers.others.length;
  };
}

function hasKeys({ engine, map }: EmptyClusterDependencies): boolean {
  return map.topology.configured.some(({ number }) => countStoredKeys(engine, number) > 0);
}
