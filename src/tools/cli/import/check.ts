// `kvorum import SOURCE --check`: prints the differences between a source and the target.

import { printable } from '../../../base/byte-text.ts';
import { toJsonBytes } from '../../admin/entries/json-entries.ts';
import { type CheckOptions, checkImport } from '../../admin/import/check/check-run.ts';
import { ImportReport } from '../../admin/import/target/import-report.ts';
import { formatInteger, formatKeyCount, Progress } from '../../admin/progress.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { printData, printJson, printNote } from '../terminal/output.ts';

const LISTED_MAX = 100;
const DESCRIPTIONS = {
  missing: 'is missing in the target',
  surplus: 'is only in the target',
  type: 'has another type',
  value: 'has another value',
  expiry: 'has another expiry',
  unsupported: 'cannot be stored',
  library: 'is missing or has other code',
  index: 'is missing, or has another definition or lacks an alias',
} as const;

interface Listed {
  readonly keyspace: string;
  readonly key: Buffer;
  readonly difference: keyof typeof DESCRIPTIONS;
}

export async function runCheck(
  job: Omit<CheckOptions, 'onDifference' | 'onProgress'>,
  flags: { readonly report?: string; readonly json?: boolean },
): Promise<void> {
  const { content, plan } = job;
  const total = plan.importable + plan.unsupportedKeys.count;
  const report = new ImportReport(flags.report);
  const progress = new Progress('compared');
  const listed: Listed[] = [];
  let count = 0;
  const { isFollowed } = await checkImport({
    ...job,
    onProgress: (keys) => progress.show({ keys, share: Math.min(1, keys / total) }),
    onDifference(keyspace, key, difference) {
      report.record(keyspace, key, { outcome: 'different', reason: difference });
      if (++count <= LISTED_MAX) listed.push({ keyspace, key, difference });
    },
  }).finally(() => {
    progress.end();
    report.close();
  });
  const { omissions } = content;
  if (count + omissions.count > 0) process.exitCode = EXIT.partial;
  if (flags.json) {
    const differences = listed.map((each) => ({ ...each, key: toJsonBytes(each.key) }));
    return printJson({ keys: total, different: count, differences, leftOut: omissions.counts() });
  }
  const result = `${formatInteger(count)} ${count === 1 ? 'difference' : 'differences'}`;
  const lines = [`${formatKeyCount(total)} compared, ${result}`, ...listed.map(formatDifference)];
  if (count > LISTED_MAX) lines.push('  … (--report FILE lists all)');
  lines.push(...omissions.lines().map((line) => `Not compared: ${line}`));
  printData(`${lines.join('\n')}\n`);
  if (isFollowed) {
    printNote('The target awaits a cutover. Until then, keys that change all the time may differ.');
  }
}

function formatDifference({ keyspace, key, difference }: Listed): string {
  const place = difference === 'library' ? 'function library' : `keyspace ${keyspace}:`;
  const name = `${difference === 'index' ? 'the index ' : ''}${printable(key)}`;
  return `  ${place} ${name} ${DESCRIPTIONS[difference]}`;
}
