// The output of commands: data on standard output, everything else on standard error. Colour is
// used only on a terminal and without NO_COLOR. With `--json` data and errors are one line each.

import { styleText } from 'node:util';
import { escapeControlsInJson, escapeControlsInLines } from '../../../base/byte-text.ts';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import { addPriority, isJournal, type Priority } from '../../../base/host/systemd.ts';
import { adaptCommands } from './suggested-commands.ts';

type Style = Parameters<typeof styleText>[0];

export function printData(text: string | Buffer): void {
  process.stdout.write(text);
}

export function printJson(value: unknown): void {
  process.stdout.write(`${escapeControlsInJson(JSON.stringify(value))}\n`);
}

/** Prints the result of a command: as JSON with `--json`, and otherwise as lines of text. */
export function printOutput<Result>(
  { json }: { readonly json?: boolean },
  result: Result,
  format: (result: Result) => string,
): void {
  if (json) printJson(result);
  else printData(`${format(result)}\n`);
}

/** Prints human-readable advice and progress to standard error. */
export function printNote(text: string): void {
  printDiagnostic(adaptCommands(text), text.startsWith('warning:') ? 'warn' : 'info');
}

function printDiagnostic(text: string, priority: Priority): void {
  process.stderr.write(`${isJournal(2) ? addPriority(text, priority) : text}\n`);
}

/** Adds colour if `stream` supports it, considering NO_COLOR, FORCE_COLOR and pipes. */
export function styled(style: Style, text: string, stream: NodeJS.WriteStream): string {
  return styleText(style, text, { stream });
}

export function printError(error: unknown, asJson: boolean): void {
  const text = asJson ? JSON.stringify({ error: errorFields(error) }) : formatError(error);
  printDiagnostic(text, 'error');
}

/** Returns the fields of an error for `--json` output. */
function errorFields(error: unknown): Record<string, string | undefined> {
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : undefined;
  const why = cause === undefined ? undefined : messageOf(cause);
  if (!(error instanceof KvorumError))
    return { code: 'BUG', message: messageOf(error), cause: why };
  const { code, message, fix } = error;
  return { code, message, cause: why, fix, docs: docsOf(code) };
}

function formatError(error: unknown): string {
  if (!(error instanceof KvorumError)) {
    const stack = error instanceof Error ? error.stack : messageOf(error);
    return `kvorum: a bug, please report it: ${stack}`;
  }
  const { code, message, cause, fix, docs } = errorFields(error);
  // Control characters are escaped because messages quote keys, names and replies of other servers.
  const plain = (text = '') => escapeControlsInLines(text);
  const lines = [`${styled(['red', 'bold'], 'error', process.stderr)} ${code}: ${plain(message)}`];
  if (cause !== undefined && !message?.includes(cause)) lines.push(`  why:  ${plain(cause)}`);
  lines.push(adaptCommands(`  fix:  ${plain(fix)}\n  more: ${docs} (kvorum docs ${code})`));
  return lines.join('\n');
}

function docsOf(code: string): string {
  return `docs/reference/errors.md#${code.toLowerCase()}`;
}

export interface Column<Row> {
  readonly title: string;
  readonly align?: 'right';
  readonly text: (row: Row) => string;
}

/**
 * Formats a table with a header line and one line per row. Columns are as wide as their widest cell
 * and two spaces apart. There is no trailing newline.
 */
export function textTable<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  const cells = [
    columns.map(({ title }) => title),
    ...rows.map((row) => columns.map(({ text }) => text(row))),
  ];
  const widths = columns.map((_, i) => Math.max(...cells.map((line) => line[i]?.length ?? 0)));
  return cells
    .map((line) =>
      line
        .map((cell, i) => {
          const width = widths[i] ?? 0;
          return columns[i]?.align === 'right' ? cell.padStart(width) : cell.padEnd(width);
        })
        .join('  ')
        .trimEnd(),
    )
    .join('\n');
}
