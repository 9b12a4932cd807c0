// A case of the sweep: commands with a size n, and how their cost may grow with it.
//
//   linear('arguments', 'HSET @k {%# v} | HDEL @k {%#} => $n')
//                        preparation    | measured     => words that the replies must contain
//
// A semicolon separates commands. The commands and the expected words have these placeholders:
//
//   {…}      n copies of the text, in which # counts from 1 to n; `{ … }` is a Lua table
//   $n       n
//   $bytes   a string of n bytes
//   $reply   the last reply other than OK
//   $tag     a hash tag
//   @        the prefix of keys and other names, which is new in each run
//   %        the prefix of elements and values
//
// One client sends the commands, unless a command begins with one of these words:
//
//   each      the client sends it n times in a pipeline, and # counts
//   other     a second client sends it
//   clients   n further clients send it, and # counts
//   waiter    like `other`, but the command must block
//   waiters   like `clients`, but the command must block
//   close     the second client and the further clients disconnect
//
// No reply may be an error, unless it is expected. An expected word that ends with `…` is a prefix.
// Pushed messages count as replies; a null is `nil`, and an empty array is `empty`.

export type Dimension =
  | 'keys'
  | 'arguments'
  | 'bytes'
  | 'key bytes'
  | 'elements'
  | 'stored keys'
  | 'commands'
  | 'clients'
  | 'waiting clients'
  | 'watchers'
  | 'subscribers'
  | 'patterns'
  | 'consumers'
  | 'definitions';

/** The complexity that Redis documents, apart from a logarithmic factor. */
export type Growth = 'constant' | 'linear';

/** CI runs the quick form. The full form has larger sizes and more derived cases. */
export type Form = 'quick' | 'full';

const SENDERS = ['each', 'other', 'clients', 'waiter', 'waiters', 'close'] as const;

export interface Action {
  readonly sender: (typeof SENDERS)[number] | 'client';
  readonly template: string;
}

export interface SweepCase {
  readonly dimension: Dimension;
  readonly growth: Growth;
  readonly preparation: readonly Action[];
  readonly measured: readonly Action[];
  readonly expected: string;
  /** The largest n that the documented limits allow. */
  readonly sizeMax?: number;
  /** The larger size from which a cost with a fixed bound has stopped growing. */
  readonly sizeMin?: number;
  /** Whether the case runs on six nodes, where its keys are in different replica groups. */
  readonly isSpread?: boolean;
}

export interface Bindings {
  readonly size: number;
  readonly prefix: string;
  readonly index?: number;
}

export function constant(dimension: Dimension, ...texts: readonly string[]): SweepCase[] {
  return texts.map((text) => ({ dimension, growth: 'constant', ...parseCase(text) }));
}

export function linear(dimension: Dimension, ...texts: readonly string[]): SweepCase[] {
  return texts.map((text) => ({ dimension, growth: 'linear', ...parseCase(text) }));
}

export function upTo(sizeMax: number, cases: readonly SweepCase[]): SweepCase[] {
  return cases.map((each) => ({ ...each, sizeMax }));
}

export function atLeast(sizeMin: number, cases: readonly SweepCase[]): SweepCase[] {
  return cases.map((each) => ({ ...each, sizeMin }));
}

function parseCase(text: string) {
  const [commands = '', expected = ''] = text.split(' => ');
  const [measured = '', preparation = ''] = commands.split(' | ').reverse();
  return { preparation: parseActions(preparation), measured: parseActions(measured), expected };
}

export function parseActions(text: string): Action[] {
  if (text === '') return [];
  return text.split('; ').map((template) => {
    const sender = SENDERS.find((each) => each === template.split(' ', 1)[0]);
    if (sender === undefined) return { sender: 'client', template };
    return { sender, template: template.slice(sender.length + 1) };
  });
}

export function describeCase({ dimension, preparation, measured, isSpread }: SweepCase): string {
  const describe = ({ sender, template }: Action) => {
    return sender === 'client' ? template : `${sender} ${template}`.trim();
  };
  const parts = [preparation, measured].map((actions) => actions.map(describe).join('; '));
  const commands = parts.filter(Boolean).join(' | ').replaceAll('\n', ' ');
  return `${dimension}${isSpread ? ' on six nodes' : ''}: ${commands}`;
}

/** A # before ! begins a function library, and is not a placeholder. */
const INDEX = /#(?!!)/g;

/** Replaces the placeholders for repetitions and for n. */
export function fillInSize(template: string, size: number): string {
  const repeat = (_: string, text: string) => {
    return Array.from({ length: size }, (_, at) => text.replace(INDEX, `${at + 1}`)).join(' ');
  };
  return template
    .replace(/\{(\S.*?)\}/g, repeat)
    .replaceAll('$n', `${size}`)
    .replaceAll('$bytes', () => 'x'.repeat(size));
}

/** Returns the words of a template. Double quotes enclose a word with spaces. */
export function expand(template: string, { size, prefix, index = 1 }: Bindings): string[] {
  const text = fillInSize(template, size)
    .replace(INDEX, `${index}`)
    .replaceAll('@', prefix)
    .replaceAll('$tag', '{a}')
    .replaceAll('%', 'e');
  return Array.from(text.matchAll(/"([^"]*)"|[^ ]+/g), ([word, quoted]) => quoted ?? word);
}
