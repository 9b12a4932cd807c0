import { deepEqual, match } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Command } from 'commander';
import { DEFAULT_KEYSPACE, KEYSPACE_NUMBER_MAX } from '../../dynamo/protocol/keyspace.ts';
import { ConfigSchema } from './config-schema.ts';
import { addSettingFlags, variableOf } from './node-setting.ts';

const PAGE = readFileSync(
  new URL('../../../docs/reference/configuration.md', import.meta.url),
  'utf8',
);

/** Returns the cells of the table below a heading, row by row, without backticks. */
function rowsBelow(heading: string): string[][] {
  const [, section = ''] = PAGE.split(`\n## ${heading}\n`);
  const lines = section.split('\n## ')[0]?.match(/^\| `.*\|$/gm) ?? [];
  return lines.map((line) => line.split('|').map((cell) => cell.trim().replaceAll('`', '')));
}

test('docs/reference/configuration.md lists every setting, with its default', () => {
  const { options } = addSettingFlags(new Command());
  deepEqual(
    rowsBelow('Settings of a node').map(([, flag = '', byDefault]) => {
      // The page states that the variable follows from the flag.
      return [flag, `KVORUM_${flag.slice(2).toUpperCase().replaceAll('-', '_')}`, byDefault];
    }),
    options.map(({ long, description }) => {
      const name = long?.slice(2) as Parameters<typeof variableOf>[0];
      return [long, variableOf(name), /\((.*)\)$/.exec(description)?.[1] ?? '–'];
    }),
  );
  for (const list of ['members', 'keyspaces'] as const) {
    const keys = Object.keys(ConfigSchema.properties[list].items.properties);
    const described = rowsBelow(`\`[[${list}]]\``).map(([, key]) => key);
    deepEqual(described.sort(), keys.sort());
  }
});

test('docs/reference/configuration.md has the limits of keyspaces', () => {
  const rows = rowsBelow('`[[keyspaces]]`').map((cells) => cells.join(' | '));
  const objectMb = DEFAULT_KEYSPACE.limits.objectBytesMax / 1024 ** 2;
  match(rows.join('\n'), new RegExp(` number .* 0 to ${KEYSPACE_NUMBER_MAX};`));
  match(rows.join('\n'), new RegExp(` object-max \\| ${objectMb}mb;`));
});
