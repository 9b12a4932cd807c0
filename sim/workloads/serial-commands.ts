// Generates the transactions of the strict-serializability oracle (models/serial-history.ts), and
// translates them to Redis commands and back. Simulated and real clients both use it.

import { elementOf, type Step } from '../models/serial-history.ts';

/**
 * Runs the commands in ARGV, each as a word count and its words. Only the first key is declared,
 * as in the scripts of job queues.
 */
const STEP_SCRIPT = `local replies, at = {}, 1
while at <= #ARGV do
  local count = tonumber(ARGV[at])
  replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, at + count))
  at = at + count + 1
end
return replies`;

/** Hash tags of three slots that are far apart. */
const TAGS = ['{a}', '{b}', '{c}'];
/** Number of transactions after which fresh claims are used, because each can be won only once. */
const CLAIM_PERIOD = 25;
const STEPS_MAX = 5;

interface Chooser {
  pick<T>(items: readonly T[]): T;
  chance(probability: number): boolean;
  between(min: number, max: number): number;
}

/** Generates the steps of transaction `id`. Half of all transactions stay in one slot. */
export function generateSteps(random: Chooser, id: number, count = random.between(1, STEPS_MAX)) {
  const tags = random.chance(0.5) ? TAGS : [random.pick(TAGS)];
  const isReadOnly = random.chance(0.2);
  const written = new Set<string>();
  return Array.from({ length: count }, (): Step => {
    const [name, write, read] = random.pick([
      ['list1', 'append', 'read'],
      ['list2', 'append', 'read'],
      ['counter', 'increment', 'count'],
      [`claim${Math.floor(id / CLAIM_PERIOD)}`, 'claim', 'read'],
    ] as const);
    const key = `${random.pick(tags)}${name}`;
    if (isReadOnly || written.has(key) || random.chance(0.35)) return { kind: read, key };
    written.add(key);
    return { kind: write, key };
  });
}

export function commandOf({ kind, key }: Step, id: number): string[] {
  if (kind === 'append') return ['APPEND', key, elementOf(id)];
  if (kind === 'claim') return ['SET', key, elementOf(id), 'NX'];
  return [kind === 'increment' ? 'INCR' : 'GET', key];
}

/** Returns the EVAL command that runs commands, each of which names a key first. */
export function scriptCallOf(commands: readonly (readonly string[])[]): string[] {
  const words = commands.flatMap((command) => [String(command.length), ...command]);
  return ['EVAL', STEP_SCRIPT, '1', commands[0]?.[1] as string, ...words];
}

/** Returns the step with the result in its reply. Throws if the reply has the wrong type. */
export function withReply(step: Step, reply: unknown): Step {
  const { kind, key } = step;
  const isText = reply === null || typeof reply === 'string';
  if (kind === 'read' && isText) return { kind, key, result: reply ?? '' };
  if (kind === 'count' && isText) return { kind, key, result: Number(reply) };
  if (kind === 'claim' && isText) return { kind, key, result: reply === 'OK' };
  const isNumeric = kind === 'append' || kind === 'increment';
  if (isNumeric && typeof reply === 'number') return { kind, key, result: reply };
  throw new Error(`unexpected reply to ${kind} ${key}: ${JSON.stringify(reply)}`);
}
