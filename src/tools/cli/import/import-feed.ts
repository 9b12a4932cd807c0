// `kvorum import --follow` without a URL as its source applies the output of `kvorum export
// --follow` to a Redis server or another cluster.

import { printable } from '../../../base/byte-text.ts';
import { badOption } from '../../../base/errors.ts';
import { importFeed } from '../../admin/import/feed/feed-import.ts';
import { ImportTarget } from '../../admin/import/target/import-target.ts';
import { type KeyFlags, resolveDestination } from '../keys/key-command.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { printNote, printOutput } from '../terminal/output.ts';

interface FeedImportFlags extends KeyFlags {
  readonly cursor?: string;
  readonly mirror?: boolean;
  readonly skipUnsupported?: boolean;
}

export async function runFeedImport(from: string, flags: FeedImportFlags): Promise<void> {
  if (from !== '-' || process.stdin.isTTY) {
    const fix =
      'Name a server, redis://HOST:PORT, or pipe kvorum export --follow into the import. ' +
      'To import a file, omit --follow.';
    throw badOption('the source is not a running server', fix);
  }
  const { keyspace, ...options } = await resolveDestination(flags);
  await using server = new ImportTarget(options);
  let leftOut = 0;
  const onLeftOut = (reason: string, key: Buffer) => {
    const what = `the target cannot store all of ${printable(key)}: ${reason}`;
    if (!flags.skipUnsupported) throw badOption(what, 'Change the key, or add --skip-unsupported.');
    printNote(`warning: ${what}`);
    leftOut += 1;
  };

  await importFeed(process.stdin, {
    server,
    keyspace,
    cursorFile: flags.cursor,
    isMirror: flags.mirror === true,
    allowsLoss: flags.skipUnsupported === true,
    onLeftOut,
    onNote: (text) => printNote(`warning: ${text}`),
  });
  printOutput(flags, { caughtUp: true, leftOut }, () => 'The target has caught up.');
  if (leftOut > 0) process.exitCode = EXIT.partial;
}
