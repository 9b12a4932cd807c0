// Finds out whether the cluster has no keys. Its slots can then be placed in copysets for free.
//
//   ask-server   u8 45   → u8 1 if the node has no keys, otherwise 0

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { Engine } from '../../../storage/engine.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ServerLink } from '../../server-link.ts';

const EMPTY_REQUEST = 45;
/** A starting node may be slow, and without its response the cluster keeps its many groups. */
const RESPONSE_TIMEOUT_MS = 5_000;

interface EmptyClusterDependencies {
  readonly map: ClusterMap;
  readonly engine: Pick<Engine, 'countOf' | 'digests'>;
  readonly servers: ServerLink;
}

/** Returns a function that resolves with true only if every member reports that it has no keys. */
export function createEmptyClusterCheck(
  dependencies: EmptyClusterDependencies,
): () => Promise<boolean> {
  const { servers } = dependencies;
  servers.setKindHandler(EMPTY_REQUEST, () => Buffer.of(Number(!hasKeys(dependencies))));
  return async () => {
    if (hasKeys(dependencies)) return false;
    const request = Buffer.of(EMPTY_REQUEST);
    const options = { budgetMs: RESPONSE_TIMEOUT_MS };
    const responses = (await servers.broadcast(request, options)) ?? [];
    return responses.filter(([isEmpty]) => isEmpty === 1).length === servers.others.length;
  };
}

function hasKeys({ engine, map }: EmptyClusterDependencies): boolean {
  return map.topology.configured.some(({ number }) => {
    if (engine.digests(number) === undefined) return false;
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      if (engine.countOf(number, slot) > 0) return true;
    }
    return false;
  });
}
