// Mutants of the snapshots that backups and exports read (src/cluster/keyspace/snapshot/).

import type { Mutant } from '../mutant.ts';

const CUT = 'src/cluster/keyspace/snapshot/consistent-cut.ts';
const LOCAL = 'src/cluster/keyspace/snapshot/local-snapshot.ts';
const MEMBER = 'src/cluster/keyspace/snapshot/snapshot-member.ts';

export const SNAPSHOT_MUTANTS: readonly Mutant[] = [
  {
    name: 'a backup scans the current data instead of its snapshot',
    file: LOCAL,
    text: 'this.#requireEngine().scan(range, limits)',
    becomes: 'this.#context.engine.scan(range, limits)',
  },
  {
    name: 'a backup reads the current pages instead of its snapshot',
    file: LOCAL,
    text: 'this.#requireEngine().get(at)',
    becomes: 'this.#context.engine.get(at)',
  },
  {
    name: 'plain writes go on while a snapshot is taken',
    file: 'src/dynamo/admission/admission.ts',
    text: "(kind === 'write' && this.#writePause !== undefined)",
    becomes: '(false)',
  },
  {
    name: 'a snapshot does not wait until a majority has applied the log',
    file: CUT,
    text: 'isWitnessed && last <= cut',
    becomes: 'isWitnessed',
  },
  {
    name: 'a snapshot accepts entries that were logged while it was taken',
    file: CUT,
    text: 'findLog(before.get(member), group)',
    becomes: 'findLog(report, group)',
  },
  {
    name: 'a snapshot ignores entries that have not reached the new group of their slot',
    file: CUT,
    text: 'group.hasHandedOver ? earlier?.settled',
    becomes: 'false ? earlier?.settled',
  },
  {
    name: 'a snapshot is taken in the middle of a flush',
    file: MEMBER,
    text: 'flushes.wasActiveSince(keyspace, pause.sinceMs)',
    becomes: 'false',
  },
  {
    name: 'a snapshot is taken between the steps of a command',
    file: MEMBER,
    text: 'if (name !== undefined) throw',
    becomes: 'if (false) throw',
  },
];
