// Mutants of the rules for a node that starts from an earlier state of its disk.

import type { Mutant } from '../mutant.ts';

const DETECTOR = 'src/dynamo/replication/replica/recovery/rollback-detector.ts';

export const ROLLBACK_MUTANTS: readonly Mutant[] = [
  {
    name: 'a node ignores that a peer has seen a later state of its disk',
    file: DETECTOR,
    text: 'if (!this.contains(receiver)) this.#noteRollback(member, receiver);',
    becomes: '',
  },
  {
    name: 'a history contains a lost run if it has as many writes',
    file: DETECTOR,
    text: 'ended.run === run && ended.sequence >= sequence',
    becomes: 'ended.sequence >= sequence',
  },
  {
    name: 'a node reports its new run before the rollback is on its disk',
    file: DETECTOR,
    text: 'const isRecorded = this.#lostRun === 0 && durable >= this.#runSequence;',
    becomes: 'const isRecorded = true;',
  },
  {
    name: 'a node forgets its earlier runs and distrusts its healthy disk',
    oracle: /^distrustful:/,
    file: DETECTOR,
    text: 'this.#history = [...this.#history, this.state].slice(-RUNS_MAX);',
    becomes: 'this.#history = [{ run: 0, sequence: 0 }];',
    faultProfile: ['hasCrashes'],
    nodes: 3,
  },
  {
    name: 'a node votes before it has heard from the live members',
    file: 'src/dynamo/replication/replica/recovery/first-contacts.ts',
    text: 'if (!members.some((member) => this.#isAwaited(member))) return undefined;',
    becomes: 'if (members.length > 0) return undefined;',
  },
  {
    name: 'a rolled-back node keeps its vote on topologies',
    file: 'src/cluster/node/assembly/components.ts',
    text: 'voter.replaceDiskId(), ',
    becomes: '',
  },
  {
    name: 'a rolled-back node still counts in its replica groups',
    file: 'src/log/leader/replicated-log.ts',
    text: '() => recovery.distrust();',
    becomes: '() => undefined;',
  },
];
