// `kvorum put KEY VALUE` stores a value from the command line or from standard input.

import { buffer } from 'node:stream/consumers';
import { type Command, Option } from 'commander';
import { escapeControls } from '../../../base/byte-text.ts';
import { parseWritten } from '../../client/kv-reply.ts';
import { durationMs } from '../../config/node-setting.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { printData, printJson, printNote } from '../terminal/output.ts';
import { addKeyOptions, type KeyFlags, levelOption, sendCommand } from './key-command.ts';

const HELP = `
Examples:
  $ kvorum put greeting hello
  OK
  $ kvorum put session:42 alice --ttl 30m
  OK
  $ kvorum put picture - < picture.png
  OK

  $ kvorum put invoices worker-7 --if absent --ttl 30s --keyspace locks && ./send-invoices
  OK

  $ kvorum put greeting hello --w each-quorum
  OK: east 2, west 2

OK means: W nodes have it on disk. Next: kvorum get greeting
KVORUM_URL is the default for --url.`;

interface PutFlags extends KeyFlags {
  readonly if?: string;
  readonly ttl?: string;
  readonly w?: string;
}

export function definePut(command: Command): void {
  addKeyOptions(command)
    .argument('<key>')
    .argument('<value>', '"-" reads standard input')
    .option('--ttl <duration>', 'expire the key after 500ms, 10s, 5m, 2h or 7d')
    .addOption(
      new Option('--if <state>', 'only if the key has no value, or has one; else exit code 5') //
        .choices(['absent', 'present']),
    )
    .addOption(levelOption('--w', 'replicas to wait for'))
    .addHelpText('after', HELP)
    .action(async (key: string, value: string, flags: PutFlags) => {
      const ttlMs = flags.ttl === undefined ? undefined : durationMs(flags.ttl, '--ttl');
      const bytes = value === '-' ? await buffer(process.stdin) : Buffer.from(value);
      const receipt = await store(flags, key, { bytes, ttlMs });
      const isStored = receipt !== undefined;
      if (!isStored) process.exitCode = EXIT.conflict;
      if (flags.json) printJson({ key, isStored, bytes: bytes.length, ...receipt });
      else if (!isStored)
        printNote(`Nothing was stored: "${escapeControls(key)}" is not ${flags.if}.`);
      else printData(`OK${flags.w === undefined ? '' : formatDataCenters(receipt)}\n`);
    });
}

interface Receipt {
  readonly nodes?: readonly string[];
  readonly dataCenters?: Readonly<Record<string, number>>;
  /** The token of a linearizable write; see docs/concepts/guarantees.md. */
  readonly token?: number | undefined;
}

/**
 * Stores the value. Returns a receipt, which is empty unless a consistency level or a condition was
 * requested, or undefined if the condition did not hold.
 */
async function store(
  flags: PutFlags,
  key: string,
  { bytes, ttlMs }: { readonly bytes: Buffer; readonly ttlMs: number | undefined },
): Promise<Receipt | undefined> {
  const { if: condition, w } = flags;
  if (w === undefined && condition === undefined) {
    await sendCommand(flags, ['SET', key, bytes, ...(ttlMs === undefined ? [] : ['PX', ttlMs])]);
    return {};
  }
  const words = ['KV.PUT', key, bytes];
  if (w !== undefined) words.push('W', w);
  if (condition !== undefined) words.push('IF', condition);
  if (ttlMs !== undefined) words.push('TTL', String(ttlMs));
  const written = parseWritten(await sendCommand(flags, words));
  if (!written.isApplied) return undefined;
  const { dataCenters, nodes, token } = written;
  return { nodes, dataCenters, token };
}

function formatDataCenters({ dataCenters = {} }: Receipt): string {
  const counts = Object.entries(dataCenters).map(([name, count]) => `${name} ${count}`);
  return counts.length === 0 ? '' : `: ${counts.join(', ')}`;
}
