// Mutants of linearizable keyspaces: terms, leaderships, and the guarantees that a leader relies
// on.

import type { Mutant } from './mutant.ts';

const KEYS = 'src/replication/leader/linear-keys.ts';
const LEADERSHIPS = 'src/replication/leader/leaderships.ts';
const VOTER = 'src/replication/leader/term-voter.ts';

export const LINEAR_MUTANTS: readonly Mutant[] = [
  {
    name: 'a term is promised before that is durable',
    file: VOTER,
    text: '    await Promise.all(pending);\n    const replies',
    becomes: '    Promise.all(pending).catch(() => {});\n    const replies',
    isShort: true,
  },
  {
    name: 'a restart forgets the terms that were promised',
    file: 'src/replication/replica/term-store.ts',
    text: 'const term = new ByteReader(value).varint();',
    becomes: 'const term = 0 * new ByteReader(value).varint();',
    isShort: true,
  },
  {
    name: 'a read does not ask whether its node still leads',
    oracle: /^not linearizable:/,
    isCostly: true,
    file: LEADERSHIPS,
    text: 'if (confirmed.isUnanimous()) return true;',
    becomes: 'if (confirmed !== undefined) return true;',
    isShort: true,
  },
  {
    name: 'a batch of reads does not ask whether its node still leads',
    file: VOTER,
    text: 'if (terms.promised(key) !== term || !this.#hasVote(key)) {',
    becomes: 'if (term < 0) {',
    isShort: true,
  },
  {
    name: 'a copy is kept although a later term was promised',
    file: VOTER,
    text: 'if (terms.promised(request) > term) return undefined;',
    becomes: '',
    isShort: true,
  },
  {
    name: 'a leader reads what an earlier one has left as it is',
    file: LEADERSHIPS,
    text: 'const areSame = this.#same.isUnanimous();',
    becomes: 'const areSame = this.#same.isEnough();',
    isShort: true,
  },
  {
    name: 'a leader writes a key anew without asking what others have of it',
    file: KEYS,
    text:
      'if (!leadership.isSettled && !(await this.#readFromMajority(leadership, at, ' +
      'deadlineMs)))\n' +
      '      return undefined;',
    becomes: '',
    isShort: true,
  },
  {
    name: 'a node that is being rebuilt promises terms',
    file: VOTER,
    text: 'return isHolder && !rebuild.isRebuilding(at);',
    becomes: 'return isHolder && rebuild !== undefined;',
    isShort: true,
  },
  {
    name: 'a read does not wait for the write that it shows',
    file: KEYS,
    text: 'const results = await Promise.all([open.done, this.leaderships.confirm(leadership)]);',
    becomes: 'const results = await Promise.all([this.leaderships.confirm(leadership)]);',
    isShort: true,
  },
  {
    name: 'a refused condition does not ask whether its node still leads',
    file: KEYS,
    text: '    return await this.leaderships.confirm(leadership);\n',
    becomes: '    return true;\n',
    isShort: true,
  },
];
