import { strict as assert } from 'node:assert';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { type Claim, ClientCommand } from '../../../redis/routing/client-command.ts';
import { CommandOrder, RUNNING_QUERIES_MAX } from './command-order.ts';

const CLAIMS: Record<string, Claim> = {
  r: 'read',
  w: 'write',
  o: 'ordered',
  s: 'sequenced',
  b: 'barrier',
  y: 'query',
  p: 'transaction',
  f: 'free',
  m: 'observer',
  d: 'deferred',
  c: 'modifier',
  q: 'queued',
};

/** Parses the letter of a claim, and the keys after it: `r a` reads key a. */
function commandOf(text: string, arrival: number): ClientCommand {
  const [letter = '', ...keys] = text.split(' ');
  const command = new ClientCommand({ onReply() {}, onEffects() {} }, undefined, []);
  command.arrival = arrival;
  command.claim = CLAIMS[letter] as Claim;
  command.keys = keys.map((key) => Buffer.from(key));
  return command;
}

/** Drives the arrival and completion of commands, and records the order in which they start. */
class Driver {
  readonly order = new CommandOrder(0x9e3779b9);
  readonly running: ClientCommand[] = [];
  readonly started: number[] = [];
  #count = 0;

  arrive(text: string): void {
    const command = commandOf(text, this.#count++);
    if (this.order.arrive(command)) this.#start(command);
  }

  end(number: number): void {
    const at = this.running.findIndex((command) => command.arrival === number);
    assert.ok(at >= 0, `command ${number} is running`);
    const [command] = this.running.splice(at, 1);
    for (const ready of this.order.finish(command as ClientCommand)) this.#start(ready);
  }

  #start(command: ClientCommand): void {
    this.running.push(command);
    this.started.push(command.arrival);
  }
}

/** Each row lists the commands, which start immediately, and which start after each completion. */
const ROWS: readonly (readonly [string, string, ...string[]])[] = [
  ['w a, r a', '0', 'end 0: 1'],
  ['w a, r b, w c', '0 1 2'],
  ['r a, r a, w a, w a, r a', '0 1', 'end 1:', 'end 0: 2', 'end 2: 3', 'end 3: 4'],
  ['w a a', '0', 'end 0:'],
  ['w a, w a b, r b, r c', '0 3', 'end 0: 1', 'end 1: 2'],
  ['w a, w b, w a b', '0 1', 'end 1:', 'end 0: 2'],
  ['r a, b, r b, f', '0', 'end 0: 1', 'end 1: 2 3'],
  ['o a, w b, m, m, r c', '0 1', 'end 0:', 'end 1: 2 3 4'],
  ['w a, y, y, w b, y', '0', 'end 0: 1 2', 'end 2:', 'end 1: 3', 'end 3: 4'],
  ['b, y, y, b, y', '0', 'end 0: 1 2', 'end 1:', 'end 2: 3', 'end 3: 4'],
  ['y, d, y', '0', 'end 0: 1', 'end 1: 2'],
  ['b, b, f', '0', 'end 0: 1', 'end 1: 2'],
  ['f, r a, f, r b', '0 1 2 3'],
  ['w a, w a, f, r b', '0', 'end 0: 1 2 3'],
  ['w a, w a, f, b, r c', '0', 'end 0: 1 2', 'end 2:', 'end 1: 3', 'end 3: 4'],
  ['o a, o a, p, o b, p', '0 1 2 3 4'],
  ['w a, o a, o a, r a', '0', 'end 0: 1 2', 'end 2:', 'end 1: 3'],
  ['r a, p, o b', '0', 'end 0: 1 2'],
  ['p, r a, o b', '0', 'end 0: 1 2'],
  ['w a, s, s, p, r b', '0', 'end 0: 1 2 3', 'end 3:', 'end 1:', 'end 2: 4'],
  ['s, f, s, m', '0 1', 'end 1: 2', 'end 0:', 'end 2: 3'],
  ['w a, w a, d, w b', '0 2 3', 'end 0: 1'],
  ['s, d, p, d, b', '0 1 2 3'],
  ['w a, c, w a, d, r b', '0 1', 'end 1:', 'end 0: 2 3 4'],
  ['p, q, p, f', '0 1', 'end 1: 2', 'end 0:', 'end 2: 3'],
];

describe('CommandOrder', () => {
  for (const [commands, atOnce, ...ends] of ROWS) {
    test(commands, () => {
      const driver = new Driver();
      for (const text of commands.split(', ')) driver.arrive(text);
      assert.equal(driver.started.join(' '), atOnce);
      for (const step of ends) {
        const [, number, expected] = /^end (\d+): ?(.*)$/.exec(step) as RegExpExecArray;
        const before = driver.started.length;
        driver.end(Number(number));
        assert.equal(driver.started.slice(before).join(' '), expected, step);
      }
    });
  }

  test('a query beyond the limit starts when any running query ends', () => {
    const driver = new Driver();
    for (let count = 0; count < RUNNING_QUERIES_MAX + 2; count++) driver.arrive('y');
    assert.equal(driver.started.length, RUNNING_QUERIES_MAX);
    driver.end(1);
    assert.equal(driver.started.length, RUNNING_QUERIES_MAX + 1);
  });

  test('in any completion order, no command is lost or overlaps a conflicting one', async () => {
    const key = fc.constantFrom('a', 'b', 'c');
    const keyed = fc
      .tuple(fc.constantFrom('r', 'w', 'o'), key, key)
      .map((words) => words.join(' '));
    const command = fc.oneof({ arbitrary: keyed, weight: 6 }, fc.constantFrom('b', 'f', 'p', 'y'));
    const property = fc.property(fc.array(command), fc.array(fc.nat()), (commands, choices) => {
      const driver = new Driver();
      let choiceIndex = 0;
      const endOne = () => {
        const at = (choices[choiceIndex++ % (choices.length || 1)] ?? 0) % driver.running.length;
        driver.end((driver.running[at] as ClientCommand).arrival);
      };
      commands.forEach((text, i) => {
        driver.arrive(text);
        assertNoConflict(driver, commands);
        if (i % 3 === 0 && driver.running.length > 0) endOne();
      });
      while (driver.running.length > 0) {
        endOne();
        assertNoConflict(driver, commands);
      }
      assert.equal(new Set(driver.started).size, commands.length);
      assert.ok(driver.order.isIdle);
      assertOrder(driver.started, commands);
    });
    await fc.assert(property, { numRuns: 3_000 });
  });
});

function conflict(one: string, other: string): boolean {
  const isOrdered = (text: string) => text === 'p' || text.startsWith('o');
  if (one === 'p' || other === 'p') return !isOrdered(one) || !isOrdered(other);
  if (one === 'f' || other === 'f') return false;
  if (one === 'b' || other === 'b') return true;
  if (one === 'y' || other === 'y') return one !== other;
  const [kind, ...keys] = one.split(' ');
  const [otherKind, ...otherKeys] = other.split(' ');
  if (!keys.some((key) => otherKeys.includes(key))) return false;
  return kind === 'w' || kind !== otherKind;
}

function assertNoConflict(driver: Driver, commands: readonly string[]): void {
  const texts = driver.running.map((command) => commands[command.arrival] as string);
  texts.forEach((one, i) => {
    for (const other of texts.slice(i + 1)) assert.ok(!conflict(one, other), `${one} | ${other}`);
  });
}

/** Conflicting commands start in order; a free command starts between those before and after it. */
function assertOrder(started: readonly number[], commands: readonly string[]): void {
  const startIndex = commands.map((_, number) => started.indexOf(number));
  commands.forEach((one, i) => {
    for (let j = i + 1; j < commands.length; j++) {
      const other = commands[j] as string;
      if (!conflict(one, other) && one !== 'f' && other !== 'f') continue;
      assert.ok(
        (startIndex[i] as number) < (startIndex[j] as number),
        `${i} ${one} before ${j} ${other}`,
      );
    }
  });
}
