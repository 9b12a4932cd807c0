import { deepEqual, equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { CommandSequence, type Ticket } from './command-sequence.ts';

type Outcome = {
  readonly kind: 'executed' | 'declined' | 'not-applied';
  readonly isSkipped?: true;
};
/** `late` waits before it sends, `declined` sends a second request, and `silent` sends nothing. */
type Behaviour = 'plain' | 'late' | 'declined' | 'slow' | 'silent';

/** A leader that keeps the contract of Execution.decline(), and answers in any order. */
class Leader {
  readonly executed: number[] = [];
  /** Steps that the schedule may take in any order: answers, and the ends of delays. */
  readonly steps: (() => void)[] = [];
  readonly #declinedStreams = new Set<object>();

  request(stream: object, command: number, isDeclined: boolean): Promise<Outcome> {
    let outcome: Outcome = { kind: isDeclined ? 'declined' : 'executed' };
    if (this.#declinedStreams.has(stream)) outcome = { kind: 'not-applied', isSkipped: true };
    else if (isDeclined) this.#declinedStreams.add(stream);
    else this.executed.push(command);
    return this.delay().then(() => {
      if (outcome.kind === 'declined') this.#declinedStreams.delete(stream);
      return outcome;
    });
  }

  delay(): Promise<void> {
    return new Promise((resolve) => this.steps.push(resolve));
  }
}

async function runCommand(leader: Leader, ticket: Ticket, number: number, behaviour: Behaviour) {
  const send = (isDeclined: boolean) => {
    return ticket.send((stream) => leader.request(stream, number, isDeclined));
  };
  if (behaviour === 'late' || behaviour === 'silent') await leader.delay();
  if (behaviour === 'declined') equal((await send(true)).kind, 'declined');
  if (behaviour === 'declined' || behaviour === 'slow') {
    await ticket.runAlone();
    await leader.delay();
  }
  if (behaviour !== 'silent') equal((await send(false)).kind, 'executed');
  ticket.end();
}

async function runMicrotasks(): Promise<void> {
  for (let round = 0; round < 12; round++) await undefined;
}

test('commands are executed once and in order, whatever is delayed or declined', async () => {
  const behaviour = fc.constantFrom<Behaviour>('plain', 'late', 'declined', 'slow', 'silent');
  const schedule = fc.array(fc.oneof(behaviour, fc.nat()), { size: 'medium' });
  const property = fc.asyncProperty(schedule, async (events) => {
    const [leader, sequence] = [new Leader(), new CommandSequence()];
    const running: Promise<void>[] = [];
    const expected: number[] = [];
    for (const [number, event] of events.entries()) {
      if (typeof event === 'number') leader.steps.splice(event % leader.steps.length, 1)[0]?.();
      else {
        running.push(runCommand(leader, sequence.takeTicket(), number, event));
        if (event !== 'silent') expected.push(number);
      }
      await runMicrotasks();
    }
    while (leader.steps.length > 0) {
      leader.steps.pop()?.();
      await runMicrotasks();
    }
    deepEqual(leader.executed, expected);
    await Promise.all(running);
  });
  await fc.assert(property, { numRuns: 300 });
});

test('consecutive commands are sent without waiting for a response', () => {
  const [leader, sequence] = [new Leader(), new CommandSequence()];
  for (const number of [0, 1, 2]) void runCommand(leader, sequence.takeTicket(), number, 'plain');
  deepEqual(leader.executed, [0, 1, 2]);
});

test('a waiting request is not sent after the connection has closed', async () => {
  const [leader, sequence] = [new Leader(), new CommandSequence()];
  sequence.takeTicket();
  const waiting = runCommand(leader, sequence.takeTicket(), 1, 'plain');
  sequence.close();
  await rejects(waiting, { code: 'CLOSED' });
  deepEqual(leader.executed, []);
});
