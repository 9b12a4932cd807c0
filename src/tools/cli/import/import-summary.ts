// Prints the result of an import, as text or as JSON.

import { printable } from '../../../base/byte-text.ts';
import { isMovable, type PlacedIndex } from '../../admin/entries/moved-index.ts';
import type { SourceContent } from '../../admin/entries/source-content.ts';
import type { ImportPlan } from '../../admin/import/target/import-plan.ts';
import type { ImportReport } from '../../admin/import/target/import-report.ts';
import type { Surplus } from '../../admin/import/target/surplus-keys.ts';
import { describeOutcome, type IndexOutcome } from '../../admin/import/target/target-indexes.ts';
import { formatInteger, formatKeyCount, formatSeconds } from '../../admin/progress.ts';
import { printData, printJson } from '../terminal/output.ts';

const OUTCOMES: Readonly<Record<keyof ImportReport['counts'], string>> = {
  written: 'written',
  same: 'already existed with the same value',
  kept:
    'already existed with a different value or expiry, and were kept (--overwrite ' +
    'replaces them)',
  expired: 'had expired',
  skipped: 'skipped, wholly or in part: the target cannot store them',
};

export interface Summary {
  readonly content: SourceContent;
  readonly plan: ImportPlan;
  /** Keys of the target that are not in the source; undefined if the two were not compared. */
  readonly surplus: Surplus | undefined;
  readonly isMirror: boolean;
  readonly isJson: boolean;
}

export interface Result {
  readonly report: ImportReport;
  readonly libraries: readonly string[];
  readonly indexes: readonly IndexOutcome[];
  readonly seconds: number;
}

export function printResult(summary: Summary, result: Result): void {
  const { report, libraries, indexes, seconds } = result;
  const { content, surplus, isMirror } = summary;
  if (summary.isJson) {
    printJson({
      ...report.counts,
      functions: libraries.length,
      ...(indexes.length > 0 && { indexes }),
      leftOut: { ...report.skipped.counts(), ...content.omissions.counts() },
      ...(surplus && { [isMirror ? 'deleted' : 'remaining']: surplus.keys.count }),
      seconds: Number(seconds.toFixed(3)),
    });
    return;
  }
  const lines = [`${formatKeyCount(report.done)} in ${formatSeconds(seconds)}`];
  for (const [outcome, count] of Object.entries(report.counts)) {
    if (count > 0)
      lines.push(`  ${formatInteger(count)} ${OUTCOMES[outcome as keyof typeof OUTCOMES]}`);
  }
  lines.push(...report.skipped.lines().map((line) => `    ${line}`));
  if (libraries.length > 0) lines.push(`Function libraries: ${libraries.join(', ')}`);
  lines.push(...indexLines(indexes));
  lines.push(...section('Not imported:', content.omissions.lines()));
  lines.push(...surplusLines(summary, isMirror ? 'Deleted' : 'Remaining'));
  printData(`${lines.join('\n')}\n`);
}

export function printDryRun(summary: Summary, sourceIndexes: readonly PlacedIndex[]): void {
  const indexes = sourceIndexes.map(predictOutcome);
  const { content, plan, surplus, isMirror } = summary;
  const libraries = [...content.libraries.keys()];
  if (summary.isJson) {
    printJson({
      keyspaces: Object.fromEntries(plan.counts),
      unsupported: {
        ...plan.unsupportedKeys.counts(),
        ...plan.partialKeys.counts(),
        ...content.omissions.counts(),
      },
      functions: libraries.length,
      ...(indexes.length > 0 && { indexes }),
      ...(surplus && { [isMirror ? 'deleted' : 'remaining']: surplus.keys.count }),
    });
    return;
  }
  const keys = formatInteger(plan.importable + plan.unsupportedKeys.count);
  const lines = [`${content.name} has ${keys} keys; nothing was written`];
  for (const [keyspace, count] of plan.counts) {
    lines.push(`  ${formatInteger(count)} for keyspace ${plan.destinationOf(keyspace)}`);
  }
  const omitted = [
    ...plan.unsupportedKeys.lines(),
    ...plan.partialKeys.lines(),
    ...content.omissions.lines(),
  ];
  if (omitted.length > 0) lines.push(`  cannot be stored: ${omitted.join(', ')}`);
  if (libraries.length > 0) lines.push(`Function libraries: ${libraries.join(', ')}`);
  lines.push(...indexLines(indexes));
  lines.push(...surplusLines(summary, isMirror ? 'Would be deleted' : 'Would remain'));
  printData(`${lines.join('\n')}\n`);
}

/** A dry run does not compare an index with the target. */
function predictOutcome(index: PlacedIndex): IndexOutcome {
  const subject = { keyspace: index.keyspace, kind: 'index', name: printable(index.name) } as const;
  if (isMovable(index)) return { ...subject, result: 'written' };
  return { ...subject, result: 'skipped', reason: index.obstacle };
}

function indexLines(outcomes: readonly IndexOutcome[]): string[] {
  const listNames = (title: string, wanted: IndexOutcome['kind']) => {
    const arrived = outcomes.filter(({ kind, result }) => kind === wanted && result !== 'skipped');
    return arrived.length === 0 ? [] : [`${title}: ${arrived.map(({ name }) => name).join(', ')}`];
  };
  return [
    ...listNames('Search indexes', 'index'),
    ...listNames('Aliases', 'alias'),
    ...outcomes.flatMap((outcome) => describeOutcome(outcome) ?? []),
  ];
}

function surplusLines({ plan, surplus, isMirror }: Summary, label: string): string[] {
  if (surplus === undefined) return [];
  const count = `${surplus.hasMore ? 'at least ' : ''}${formatKeyCount(surplus.keys.count)}`;
  const advice = isMirror ? '' : ' (--mirror deletes them)';
  const untouched = (plan.targetKeyspaces ?? [])
    .filter(({ name, keys }) => keys > 0 && !plan.sources.has(name))
    .map(({ name, keys }) => `keyspace ${name}: ${formatKeyCount(keys)}`);
  return [
    ...section(`${label}: ${count} that the source does not have${advice}`, surplus.keys.lines()),
    ...section('Untouched, because the source has no key for them:', untouched),
  ];
}

function section(title: string, lines: readonly string[]): string[] {
  return lines.length === 0 ? [] : [title, ...lines.map((line) => `  ${line}`)];
}
