// Generates what the connections of one history send. A history has few keys, so that its commands
// meet, and each written value is unique, so that a reply reveals which write it has seen.

import { Choices } from '../../differential/test-choices.ts';
import { parseRequest, type Request } from './history.ts';

export type Pipeline = readonly Request[];

export interface Plan {
  /** Commands that block before the pipelines begin, each on its own connection. */
  readonly blocked: readonly Request[];
  /** For each connection, the pipelines that it sends one after the other. */
  readonly connections: readonly (readonly Pipeline[])[];
  /** Serves the commands that are still blocked after the pipelines. */
  readonly release: Pipeline;
  readonly finalReads: Pipeline;
}

const CONNECTIONS = 3;
const PIPELINES = 2;
const PIPELINE_LENGTH_MAX = 6;

// In these templates, $a and $b are two different strings, $p and $q are two different lists, and
// each # is a new value. A word after @ is a fixed key.
const PLAIN = ['GET $a', 'SET $a #'];
const STRINGS = ['GET $a', 'GET $a', 'SET $a # NX', 'SET $a # GET', 'INCR $a', 'DEL $a'];
const SEVERAL_KEYS = [
  'MSET $a # $b #',
  'MSET $a # $b #',
  'MGET $a $b',
  'MGET $a $b @bits',
  'DEL $a $b',
  'EXISTS $a $b',
  'BITOP OR @bits $a $b',
];
const HASHES = ['HINCRBY @hash field 1', 'HGET @hash field'];
/** Only a pipeline that consists of reads is served without the leader. */
const HASH_READS = ['HGET $a:hash field', 'HGET $a:hash field', 'HGET $a:hash field', 'MGET $a $b'];
const LISTS = ['RPUSH $p #', 'RPUSH $p # #', 'LPOP $p', 'LLEN $p', 'LMOVE $p $q LEFT RIGHT'];
/** These commands lack their timeout. */
const BLOCKING = ['BLPOP $p', 'BLPOP $p $q', 'BLMOVE $p $q LEFT RIGHT'];
const QUEUES = [...LISTS, ...LISTS, 'DEL $p', ...BLOCKING.map((command) => `${command} 0.01`)];

/** Most excuses concern a plain SET, so the mixes without it are checked more strictly. */
const MIXES = {
  plain: [...PLAIN, ...PLAIN, 'INCR $a'],
  counters: [...STRINGS, ...HASHES],
  'several keys': SEVERAL_KEYS,
  queues: QUEUES,
  everything: [...PLAIN, ...PLAIN, ...STRINGS, ...SEVERAL_KEYS, ...HASHES, ...QUEUES],
  'one key': ['GET @x', 'GET @x', 'SET @x #', 'SET @x #', 'INCR @x'],
  'replica reads': [
    ...HASH_READS,
    ...HASH_READS,
    'HINCRBY $a:hash field 1',
    'HINCRBY $a:hash field 1',
    'INCR $a',
  ],
};

export type Mix = keyof typeof MIXES;
export const MIX_NAMES = Object.keys(MIXES) as Mix[];

const STRING_KEYS = ['@x', '@y', '@z'];
const LIST_KEYS = ['@jobs', '@mail', '@done'];

/** Plans of different mixes or seeds have no key in common. */
export function generatePlan(mix: Mix, seed: number): Plan {
  const choices = new Choices(seed);
  const templates = MIXES[mix];
  let valueCount = 0;

  function pickTwo(keys: readonly string[]): [string, string] {
    const first = choices.pick(keys);
    return [first, choices.pick(keys.filter((key) => key !== first))];
  }

  function fill(template: string): string {
    const [a, b] = pickTwo(STRING_KEYS);
    const [p, q] = pickTwo(LIST_KEYS);
    const keys: Record<string, string> = { a, b, p, q };
    return template
      .replace(/\$(\w)/g, (_, name) => keys[name]!)
      .replace(/@(\w+)/g, `$1:${MIX_NAMES.indexOf(mix)}:${seed}`)
      .replace(/#/g, () => `${++valueCount * 100}`);
  }

  function generateRequest(): Request {
    const generateCommand = () => fill(choices.pick(templates));
    if (!choices.oneIn(6)) return parseRequest(generateCommand());
    return parseRequest(`MULTI ${choices.repeat(2, 3, generateCommand).join(', ')}`);
  }

  const parseTemplate = (template: string) => parseRequest(fill(template));
  const generatePipeline = () => repeat(1 + choices.below(PIPELINE_LENGTH_MAX), generateRequest);
  const blockedCount = templates.includes('LPOP $p') ? choices.below(4) : 0;
  const pushes = LIST_KEYS.map((key) => `RPUSH ${key}${' #'.repeat(blockedCount)}`);
  return {
    blocked: repeat(blockedCount, () => parseTemplate(`${choices.pick(BLOCKING)} 0`)),
    connections: repeat(CONNECTIONS, () => repeat(PIPELINES, generatePipeline)),
    release: blockedCount === 0 ? [] : pushes.map(parseTemplate),
    finalReads: [
      ...[...STRING_KEYS, '@bits'].map((key) => `GET ${key}`),
      ...LIST_KEYS.map((key) => `LRANGE ${key} 0 -1`),
      'HGET @hash field',
      ...STRING_KEYS.map((key) => `HGET ${key}:hash field`),
    ].map(parseTemplate),
  };
}

function repeat<Item>(count: number, generate: () => Item): Item[] {
  return Array.from({ length: count }, generate);
}
