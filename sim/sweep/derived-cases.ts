// Derives further cases from a written case, for the dimensions that all data commands share.

import { CASES, findCommandOf } from './case-table.ts';
import { type Action, type Form, fillInSize, parseActions, type SweepCase } from './sweep-case.ts';

/** The size of the original dimension while another dimension grows. */
const FIXED_SIZE = 3;
/** Each copy of a command needs its own preparation, which makes larger sizes slow. */
const COPIES_MAX = 200;
const REPETITIONS_MAX = 2_000;
/** The names of functions and libraries cannot have a hash tag. */
const KEY_PREFIX = /@(?!function|library)/g;
const LONG_ELEMENT_BYTES_MAX = 100_000;
/** The quick form derives cases only for these commands, which stand for the different paths. */
const QUICK_COMMANDS = ['mset', 'incr', 'sunionstore', 'brpop'];

/** Returns the written cases, followed by the derived cases. */
export function listCases(form: Form): SweepCase[] {
  const originals = CASES.filter((each) => {
    return form === 'full' || QUICK_COMMANDS.includes(findCommandName(each));
  });
  const single = originals.filter((each) => isDataCase(each) && each.dimension !== 'commands');
  const byCommand = [...Map.groupBy(single, findCommandName).values()];
  return [
    ...CASES,
    ...originals.flatMap(deriveVariants),
    ...byCommand.flatMap(([first]) => deriveOtherDimensions(first as SweepCase)),
  ];
}

export function findCommandName({ measured }: SweepCase): string {
  return findCommandOf(measured[0] as Action)?.name ?? '';
}

/** Returns a pipeline for each data command, in which every copy has its own small keys. */
export function listPipelines(): SweepCase[] {
  const byCommand = Map.groupBy(CASES.filter(isDataCase), findCommandName);
  return [...byCommand.values()].map(([first]) => copyForEachKey(fixSize(first as SweepCase)));
}

/** Keeps the dimension, but changes where the keys are, or how the commands are sent. */
function deriveVariants(original: SweepCase): SweepCase[] {
  const { dimension, measured } = original;
  const derived: SweepCase[] = [];
  const hasSeveralKeys = measured.some(({ template }) => /@.*@/.test(template));
  if (
    dimension === 'keys' ||
    dimension === 'waiting clients' ||
    (dimension === 'elements' && hasSeveralKeys)
  ) {
    derived.push({ ...original, isSpread: true });
  }
  if (dimension === 'keys')
    derived.push(rewrite(original, (text) => text.replace(KEY_PREFIX, '$tag@')));
  if (!isDataCase(original)) return derived;
  if (dimension === 'keys' || dimension === 'arguments') derived.push(repeatArgument(original));
  if (dimension === 'commands') derived.push(inTransaction(original), ...inScript(original));
  return derived;
}

/** Varies the length of keys and elements, and the number of commands. */
function deriveOtherDimensions(original: SweepCase): SweepCase[] {
  const { measured, preparation } = original;
  const derived: SweepCase[] = [];
  const small = fixSize(original);
  const withLongKeys = rewrite(small, (text) => text.replaceAll('@', '@$bytes'));
  derived.push({ ...withLongKeys, dimension: 'key bytes' });
  if ([...preparation, ...measured].some(({ template }) => template.includes('%'))) {
    const withLongElements = rewrite(small, (text) => text.replaceAll('%', '%$bytes'));
    derived.push({ ...withLongElements, dimension: 'bytes', sizeMax: LONG_ELEMENT_BYTES_MAX });
  }
  const copies = copyForEachKey(small);
  // A transaction cannot use a second database.
  if (findCommandName(original) === 'move') return [...derived, copies];
  const transaction = inTransaction(copies);
  return [...derived, copies, transaction, { ...transaction, isSpread: true }, ...inScript(copies)];
}

/** Returns whether one client prepares keys, and then sends one data command. */
function isDataCase({ measured, preparation }: SweepCase): boolean {
  const isDataAction = (action: Action) => {
    const command = findCommandOf(action);
    if (command === undefined || !['client', 'each'].includes(action.sender)) return false;
    const isData = command.categories.some((each) => each === '@read' || each === '@write');
    return isData && action.template.includes('@') && command.docs.group !== 'kvorum';
  };
  if (measured.length !== 1 || changesIndex(measured[0] as Action)) return false;
  return [...preparation, ...measured].every(isDataAction);
}

/** Such a command costs as much as all definitions, and refuses a field that is named twice. */
function changesIndex(action: Action): boolean {
  const command = findCommandOf(action);
  return command?.docs.group === 'search' && command.categories.includes('@write');
}

function rewrite(original: SweepCase, change: (text: string) => string): SweepCase {
  const changeAction = (action: Action) => ({ ...action, template: change(action.template) });
  return {
    ...original,
    preparation: original.preparation.map(changeAction),
    measured: original.measured.map(changeAction),
    expected: change(original.expected),
  };
}

/** Names the same key or element n times. That changes the reply, which must only be no error. */
function repeatArgument(original: SweepCase): SweepCase {
  const { measured } = rewrite(original, (text) => text.replaceAll('#', '$n'));
  return {
    ...original,
    measured,
    expected: '…',
    sizeMax: Math.min(original.sizeMax ?? Infinity, REPETITIONS_MAX),
  };
}

function fixSize(original: SweepCase): SweepCase {
  const fixed = rewrite(original, (text) => fillInSize(text, FIXED_SIZE));
  const preparation = fixed.preparation.flatMap((action) => {
    if (action.sender !== 'each') return action;
    return Array.from({ length: FIXED_SIZE }, (_, at): Action => {
      return { sender: 'client', template: action.template.replaceAll('#', `${at + 1}`) };
    });
  });
  return { ...fixed, preparation, growth: 'linear', sizeMax: undefined };
}

/** Sends the command n times in a pipeline, each time for other keys. */
function copyForEachKey(small: SweepCase): SweepCase {
  const copies = rewrite(small, (text) => text.replaceAll('@', '@#_'));
  const repeat = ({ template }: Action): Action => ({ sender: 'each', template });
  return {
    ...copies,
    dimension: 'commands',
    preparation: copies.preparation.map(repeat),
    measured: copies.measured.map(repeat),
    sizeMax: COPIES_MAX,
  };
}

function inTransaction(pipeline: SweepCase): SweepCase {
  const measured = [...parseActions('MULTI'), ...pipeline.measured, ...parseActions('EXEC')];
  return { ...pipeline, measured };
}

function inScript(pipeline: SweepCase): SweepCase[] {
  const [action] = pipeline.measured as [Action];
  const command = findCommandOf(action);
  if (command?.flags.includes('noscript') || command?.docs.group === 'search') return [];
  const words = action.template.split(' ');
  const call = `redis.call(unpack(ARGV, (i - 1) * ${words.length} + 1, i * ${words.length}))`;
  const script = `local r = { } for i = 1, $n do r[i] = ${call} end return r`;
  const key = words.find((word) => word.includes('@'));
  const measured = parseActions(`EVAL "${script}" $n {${key}} {${action.template}}`);
  return [{ ...pipeline, measured }];
}
