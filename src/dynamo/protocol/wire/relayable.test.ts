import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { mayRelay, type RelayableRequest } from './relayable.ts';

const KINDS = ['store-copy', 'store-many', 'log-append', 'ask-server'] as const;

function listRelayedKinds(clusterRelease: number): string[] {
  const view = { hasRelease: (release: number) => clusterRelease >= release };
  return KINDS.filter((kind) => mayRelay(view, { kind } as RelayableRequest));
}

test('only copies are relayed while a member may run release 0.6.0', () => {
  deepEqual(listRelayedKinds(6), ['store-copy', 'store-many']);
  deepEqual(listRelayedKinds(7), KINDS);
});
