// Mutants of the consensus code. A whole-cluster simulation makes too few decisions to detect them
// reliably, so they are tested against the dedicated consensus model in sim/models/.

import type { Mutant } from '../mutant.ts';

const ACCEPTOR = 'src/cluster/consensus/acceptor.ts';
const PROPOSER = 'src/cluster/consensus/proposer.ts';

export const CONSENSUS_MUTANTS: readonly Mutant[] = [
  {
    name: 'a voter that lost its disk votes',
    file: ACCEPTOR,
    text: 'if (request.birth !== UNKNOWN_DISK_ID && request.birth !== vote.birth) {',
    becomes: 'if (request.birth < 0) {',
  },
  {
    name: 'a promise is told before it is durable',
    file: ACCEPTOR,
    text: 'await this.#save({ birth: vote.birth, epoch, promised: ballot, accepted });',
    becomes: 'this.#save({ birth: vote.birth, epoch, promised: ballot, accepted });',
  },
  {
    name: 'a value is accepted against a promise',
    file: ACCEPTOR,
    text: 'if (order < 0)',
    becomes: 'if (epoch < 0)',
  },
  {
    name: 'a majority of any members decides, not one of the voters',
    file: PROPOSER,
    text: 'const { epoch, voters } = proposal;',
    becomes:
      'const { epoch } = proposal;\n' +
      '    const voters = proposal.voters.map(({ member }) => {\n' +
      '      return { member: (member + this.#dependencies.number) % 5, birth: 0 };\n' +
      '    });',
  },
  {
    name: 'a proposer ignores what was accepted',
    file: PROPOSER,
    text: 'highestAccepted(promises.granted)?.value ?? proposal.value',
    becomes: 'proposal.value',
  },
  {
    name: 'one voter less than a majority decides',
    file: PROPOSER,
    text: 'Math.floor(voters.length / 2) + 1',
    becomes: 'Math.max(1, Math.floor(voters.length / 2))',
  },
  {
    name: 'a majority decides while acceptor disk ids are unknown',
    file: PROPOSER,
    text: 'const haveDiskIds = voters.every(({ birth }) => birth !== UNKNOWN_DISK_ID);',
    becomes: 'const haveDiskIds = true;',
  },
];
