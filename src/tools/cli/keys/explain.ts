// `kvorum explain KEY` shows what each replica stores for a key, and why a read returns what it
// does.

import type { Command } from 'commander';
import type { Explanation } from '../../../cluster/node/explanation.ts';
import { formatExplanation } from '../../../server/reports/explanation-text.ts';
import { fetchJson, type HttpFlags, keyspacePath } from '../../admin/http-request.ts';
import { parseDestination } from '../../client/node-url.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printOutput } from '../terminal/output.ts';

const HELP = `
Examples:
  $ kvorum explain greeting
  slot 2357, keyspace default (rule latest)
  n1: has n1/28383045:4; knows writes up to n1/28383045:4
  n2: has n1/28383045:4; knows writes up to n1/28383045:4
  n3 (down): does not respond
  n1/28383045:4: returned by reads (written 2026-11-25T12:10:46.105Z; on n1, n2)
  hints: the queried node will deliver the key to n3 once reachable
  reads: by quorum; the queried node holds no lease
  the replicas differ: they are being repaired

A write is named by its node, that node's incarnation, and a counter.
#log names a write of the replicated log, with its position.
An active-active key also shows its entries: the writes and increments of its elements.
Reads are local if the queried node answers them without another replica.
KVORUM_URL is the default for --url.`;

interface ExplainFlags extends HttpFlags {
  readonly keyspace?: string;
}

export function defineExplain(command: Command): void {
  addHttpOptions(command)
    .argument('<key>')
    .option('--keyspace <name>', 'name or number of its keyspace (default)')
    .addHelpText('after', HELP)
    .action(async (key: string, flags: ExplainFlags) => {
      const { keyspace = 'default' } = parseDestination([flags.url], flags.keyspace);
      // In a URL, the keys `.` and `..` would be resolved like a relative path.
      const name = Buffer.from(key).toString('base64url');
      const url = `${keyspacePath(keyspace)}/keys/${name}/explanation?encoding=base64url`;
      const explanation = await fetchJson<Explanation>(flags, url);
      printOutput(flags, explanation, formatExplanation);
    });
}
