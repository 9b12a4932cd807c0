// Mutants of the snapshots that backups and exports read (src/keyspace/snapshot/).

import type { Mutant } from '../mutant.ts';

const CUT = 'src/keyspace/snapshot/consistent-cut.ts';
const LOCAL = 'src/keyspace/snapshot/local-snapshot.ts';
const MEMBER = 'src/keyspace/snapshot/snapshot-member.ts';
const SOURCES = 'src/keyspace/snapshot/change-sources.ts';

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
    name: 'a snapshot uses later purge watermarks',
    file: LOCAL,
    text: 'this.#stateOf(keyspace).absentObjects[slot]',
    becomes: 'this.#context.watermarks.objectAt({ keyspace, slot })',
  },
  {
    name: 'a delta continues across a flush',
    file: LOCAL,
    text: '!since.watermark.equals(position.watermark)',
    becomes: 'false',
  },
  {
    name: 'a delta continues from the position of a lost disk',
    file: LOCAL,
    text: 'this.#context.rollback.sequenceOf(since)',
    becomes: 'since.sequence',
  },
  {
    name: 'a delta continues although removals are not retained',
    file: MEMBER,
    text: 'hasRemovals && ',
    becomes: '',
  },
  {
    name: 'one replica lists the changes of a slot whose replicas differ',
    file: SOURCES,
    text: 'merged.length === 0',
    becomes: 'true',
  },
  {
    name: 'a delta does without a replica whose copy was merged',
    file: SOURCES,
    text: 'members.length === common.length',
    becomes: 'true',
  },
  {
    name: 'a batch of a restore overwrites later writes',
    file: 'src/keyspace/restore/restore-batches.ts',
    text: 'copies.time <= before',
    becomes: 'true',
  },
  {
    name: 'plain writes go on while a snapshot is taken',
    file: 'src/replication/load/admission.ts',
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
  {
    name: 'the pause for a snapshot has no time limit',
    file: MEMBER,
    text: '() => this.#endPause(request.id)',
    becomes: '() => undefined',
  },
];
