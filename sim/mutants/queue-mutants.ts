// Mutants of waiters and remembered replies. Mutants with an `oracle` are the canaries of
// redis/queue-workload.ts.

import type { Mutant } from './mutant.ts';

const LOG = 'src/replication/leader';

const MUTANTS: readonly Mutant[] = [
  {
    name: 'an entry does not carry the replies to forwarded writes',
    file: `${LOG}/entry-replies.ts`,
    text: 'if (hasWritten) write(attempt, fits ? results : UNKNOWN);',
    becomes: 'if (hasWritten) continue;',
  },
  {
    name: 'a command is executed after its reply was looked up',
    file: `${LOG}/remembered-replies.ts`,
    text: ' || number <= (this.#fences.get(sender) ?? 0);',
    becomes: ';',
  },
  {
    name: 'a leader that has restarted claims to remember every reply',
    file: `${LOG}/reply-lookup.ts`,
    text: '!wasExecuted && !(isForgotten && proposal.hasWritten)',
    becomes: '!wasExecuted',
  },
  {
    name: 'a deposed leader repeats commands that were committed',
    file: `${LOG}/entry-replies.ts`,
    text: 'write(marker, UNKNOWN);',
    becomes: '',
  },
  {
    name: 'an element is popped for the waiter of a node that is down',
    file: `${LOG}/batch.ts`,
    text: '!this.#dependencies.context.view.isAlive(from)',
    becomes: 'false',
  },
  {
    name: 'a waiter loses its place between two of its proposals',
    file: `${LOG}/waiters.ts`,
    text: 'if (!proposal.isDone) yield proposal;',
    becomes: 'if (proposal.isDone) continue; yield proposal;',
  },
  {
    name: 'the reply to a waiter that was served is dropped',
    oracle: /^not exactly once:/,
    file: `${LOG}/blocked-commands.ts`,
    text: 'return outcomeOf(request, result);',
    becomes: "return result.kind === 'executed' ? { kind: 'waited' } : outcomeOf(request, result);",
  },
  {
    name: 'RPUSH adds elements at the wrong end',
    oracle: /^out of order:/,
    file: 'src/datatypes/lists.ts',
    text: "if (end === 'left') this.#tree.insertAt(0, entries.reverse());",
    becomes: 'if (end) this.#tree.insertAt(0, entries.reverse());',
  },
  {
    name: 'no waiter is ever served',
    oracle: /^asleep:/,
    file: `${LOG}/waiters.ts`,
    text: 'if (this.#waiters.has(key)) this.keys.add(key);',
    becomes: 'void key;',
  },
];

export const QUEUE_MUTANTS: readonly Mutant[] = MUTANTS.map((each) => ({ ...each, isTrees: true }));
