// All written cases of the sweep, and the check that they cover the command table.

import type { CommandSpec } from '../../src/redis/commands/command-spec.ts';
import { COMMANDS, findCommand } from '../../src/server/resp/command-table.ts';
import { BLOCKING_CASES } from './cases/blocking.ts';
import { EXCEPTIONS } from './cases/exceptions.ts';
import { HASH_CASES } from './cases/hashes.ts';
import { JSON_CASES } from './cases/json.ts';
import { KEY_CASES } from './cases/keys.ts';
import { LIST_CASES } from './cases/lists.ts';
import { NOTIFICATION_CASES } from './cases/notifications.ts';
import { SEARCH_CASES } from './cases/search.ts';
import { SERVER_CASES } from './cases/server.ts';
import { SET_CASES } from './cases/sets.ts';
import { SORTED_SET_CASES } from './cases/sorted-sets.ts';
import { STREAM_CASES } from './cases/streams.ts';
import { STRING_CASES } from './cases/strings.ts';
import { TRANSACTION_CASES } from './cases/transactions.ts';
import type { Action, Dimension, SweepCase } from './sweep-case.ts';

export const CASES: readonly SweepCase[] = [
  ...STRING_CASES,
  ...HASH_CASES,
  ...SET_CASES,
  ...SORTED_SET_CASES,
  ...LIST_CASES,
  ...STREAM_CASES,
  ...JSON_CASES,
  ...KEY_CASES,
  ...BLOCKING_CASES,
  ...TRANSACTION_CASES,
  ...NOTIFICATION_CASES,
  ...SEARCH_CASES,
  ...SERVER_CASES,
  ...EXCEPTIONS,
];

const COLLECTION_CATEGORY = /^@(hash|list|set|sortedset|geo|stream)$/;

export function findCommandOf({ template }: Action): CommandSpec | undefined {
  const found = findCommand(template.split(' ', 2).map((word) => Buffer.from(word)));
  return found.kind === 'command' ? found.command : undefined;
}

/** Names the commands that no case measures, or not in a dimension that their row implies. */
export function findMissingCases(cases: readonly SweepCase[]): string[] {
  const measured = cases.flatMap(({ dimension, measured: actions }) => {
    return actions.map((action) => ({ name: findCommandOf(action)?.name, dimension }));
  });
  // HELP is generated from the table, and returns a fixed text.
  const commands = COMMANDS.flatMap((each) => [each, ...(each.subcommands ?? [])]).filter(
    ({ name, run }) => run !== undefined && !name.endsWith('|help'),
  );
  return commands.flatMap((command) => {
    const own = measured.filter(({ name }) => name === command.name);
    if (own.length === 0) return `${command.name} has no case`;
    return listRequiredDimensions(command)
      .filter((choices) => !own.some(({ dimension }) => choices.includes(dimension)))
      .map((choices) => `${command.name} has no case for ${choices.join(' or ')}`);
  });
}

/** A command needs a case for one dimension of each returned list. */
function listRequiredDimensions({ categories, keys, syntax, traits }: CommandSpec): Dimension[][] {
  const required: Dimension[][] = [];
  if (/key \.\.\.|key value \.\.\./.test(syntax) || keys.countAt !== undefined) {
    required.push(['keys']);
  } else if (syntax.includes('...')) {
    required.push(['arguments', 'patterns']);
  }
  if (categories.some((each) => COLLECTION_CATEGORY.test(each))) required.push(['elements']);
  if (traits.mayBlock !== undefined) required.push(['waiting clients']);
  return required;
}
