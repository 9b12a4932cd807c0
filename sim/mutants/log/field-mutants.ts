// Mutants of the expiry of hash fields.

import type { Mutant } from '../mutant.ts';

export const FIELD_MUTANTS: readonly Mutant[] = [
  {
    name: 'a transaction reads a hash without expiring its fields',
    file: 'src/leader/execution/transaction-execution.ts',
    text: "expireFields(this.#keys, { slot, key }, 'transaction');",
    becomes: "'unchanged';",
  },
  {
    name: 'a write finds a hash whose last field has expired',
    file: 'src/leader/write-set/batch-keys.ts',
    text: '(hash && hasOnlyExpiredFields(hash, this.writeSet.nowMs))',
    becomes: '(hash && false)',
  },
  {
    name: 'a quorum read finds a hash whose last field has expired',
    file: 'src/replication/replica/expiry/expiring-head.ts',
    text: 'hasOnlyExpiredFields(values[0], nowMs)',
    becomes: 'false',
  },
  {
    name: 'the slots with expiring fields are not marked on disk',
    file: 'src/replication/replica/copy-writer.ts',
    text: 'fieldFlag === undefined ? [put] : [put, fieldFlag]',
    becomes: '[put]',
  },
  {
    name: 'a hash that does not fit into the index is forgotten',
    file: 'src/replication/replica/expiry/field-expirer.ts',
    text: 'index.unindexedFromMs = Math.min(index.unindexedFromMs, dueMs);',
    becomes: '',
  },
  {
    name: 'a new expiry may lie among those of expired fields',
    file: 'src/datatypes/expiring-fields.ts',
    text: 'expiredCount > 0 && wantedMs < nextMs',
    becomes: 'false',
  },
  {
    name: 'an earlier release joins an upgraded cluster',
    file: 'src/node/transport/remote-peers.ts',
    text: 'release < map.topology.release',
    becomes: 'false',
  },
  {
    name: 'an unheard member counts as upgraded',
    file: 'src/topology/member-releases.ts',
    text: '?? OLDEST_RELEASE',
    becomes: '?? this.own',
  },
  {
    name: 'the release of the cluster falls after a restart',
    file: 'src/node/control/decisions/controller.ts',
    text: 'Math.max(map.release, map.releases.findLowest(next))',
    becomes: 'map.releases.findLowest(next)',
  },
  {
    name: 'a write without a majority finds a hash whose last field has expired',
    file: 'src/replication/replica/write-builder.ts',
    text: 'withEndedHashExpired(whole, this.#view.wallMs())',
    becomes: 'whole',
  },
];
