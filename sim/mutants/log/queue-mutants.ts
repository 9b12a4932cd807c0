// Mutants of waiters and remembered replies. Mutants with an `oracle` are the canaries of
// workloads/queue-workload.ts.

import type { Mutant } from '../mutant.ts';

const MUTANTS: readonly Mutant[] = [
  {
    name: 'an entry does not carry the replies to forwarded writes',
    file: 'src/log/leader/execution/entry-replies.ts',
    text: 'if (hasWritten) writeReply(w, attempt, fits ? results : UNKNOWN);',
    becomes: 'if (hasWritten) continue;',
  },
  {
    name: 'a command is executed after its reply was looked up',
    file: 'src/log/leader/log/remembered-replies.ts',
    text: ' || number <= (this.#fences.get(sender) ?? 0);',
    becomes: ';',
  },
  {
    name: 'a leader that has restarted claims to remember every reply',
    file: 'src/log/leader/proposals/reply-lookup.ts',
    text: '!wasExecuted && !(isForgotten && proposal.hasWritten)',
    becomes: '!wasExecuted',
  },
  {
    name: 'a deposed leader repeats commands that were committed',
    file: 'src/log/leader/execution/entry-replies.ts',
    text: 'writeReply(w, marker, UNKNOWN);',
    becomes: '',
  },
  {
    name: 'an element is popped for the waiter of a node that is down',
    file: 'src/log/leader/execution/batch-admission.ts',
    text: '!this.#leader.context.view.isAlive(from)',
    becomes: 'false',
  },
  {
    name: 'a command that has stalled its leader goes to the next leader',
    file: 'src/log/leader/leadership/executor.ts',
    text: "if (culprit?.isUnsent) culprit.finish({ kind: 'failed', error: STALLED_LEADER });",
    becomes: '',
  },
  {
    name: 'a slow command may lose any number of leaders',
    file: 'src/log/leader/routing/router.ts',
    text: 'LOST_LEADERS_MAX = 1;',
    becomes: 'LOST_LEADERS_MAX = 99;',
  },
  {
    name: 'the log waits for a silent leader',
    file: 'src/log/leader/log/group.ts',
    text: ' && !view.isSilent(member)',
    becomes: '',
  },
  {
    name: 'a stall of a node counts as the silence of its leader',
    file: 'src/dynamo/membership/failure-detector.ts',
    text: 'stalls.countedFromMs(fromMs)',
    becomes: 'fromMs',
  },
  {
    name: 'the reply to a waiter that was served is dropped',
    oracle: /^not exactly once:/,
    file: 'src/log/leader/blocking/blocked-commands.ts',
    text: 'return outcomeOf(request, result);',
    becomes: "return result.kind === 'executed' ? { kind: 'waited' } : outcomeOf(request, result);",
  },
  {
    name: 'RPUSH adds elements at the wrong end',
    oracle: /^out of order:/,
    firstSeed: 5,
    file: 'src/parts/datatypes/lists.ts',
    text: "if (end === 'left') this.#tree.insertAt(0, entries.reverse());",
    becomes: 'if (end) this.#tree.insertAt(0, entries.reverse());',
  },
  {
    name: 'no waiter is ever served',
    oracle: /^asleep:/,
    file: 'src/log/leader/execution/wakeups.ts',
    text: 'else return waiter.proposal;',
    becomes: 'else this.#stopAt(undefined);',
  },
];

export const QUEUE_MUTANTS: readonly Mutant[] = MUTANTS.map((each) => ({ ...each, isTrees: true }));
