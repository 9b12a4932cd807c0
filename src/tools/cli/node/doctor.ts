// `kvorum doctor` examines a data directory without starting a node and without changing anything.

import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { LOCK_FILE_NAME, openNodeDisk } from '../../../base/host/disk/node-disk.ts';
import { findReadPath, type ReadPath } from '../../../base/host/disk/read-path.ts';
import type { Disk } from '../../../base/host/host.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { findLeftMember } from '../../../cluster/node/control/members/left-members.ts';
import { DECLARED_LOST } from '../../../cluster/node/identity/copy-advice.ts';
import { decodeTopology } from '../../../cluster/topology/topology-codec.ts';
import {
  checkDirectory,
  type DirectoryFinding,
  type DirectoryReport,
} from '../../../parts/storage/directory-check.ts';
import { isStoredData, readAddressRecord } from '../../../parts/storage/open-engine.ts';
import { processDirectory } from '../../config/process-config.ts';
import { isNeededNodeEntry } from '../../daemon/directory-entries.ts';
import { listStoredProcesses } from '../../daemon/processes/process-directories.ts';
import { loadReadPath } from '../../daemon/read-path-file.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { printOutput, styled } from '../terminal/output.ts';
import { runAsDirectoryOwner } from '../terminal/run-as-owner.ts';

const HELP = `
Examples:
  $ kvorum doctor .kvorum/n1
  sound     identity                  node 09491d61…, incarnation 28512, closed cleanly
  sound     manifest                  1 tables, 790 live keys, with writes up to 812; …
  damaged   table-0000000007.kvtable  CORRUPTION: table-0000000007.kvtable: at offset 8192: …
            a start opens; what cannot be read is CORRUPTION until other nodes have rebuilt it
  sound     log                       12 batches, 90 changes beyond the tables, up to write 902
  Damaged: 1 of 4 findings. …
  $ kvorum doctor .kvorum/n1 --json

The node must be stopped: the directory is locked while it is read. Every block is read, so it
takes as long as reading all of its files. Exit code 0: sound; 1: damaged or unreadable.`;

interface DoctorReport extends DirectoryReport {
  /** How the node has read at its last start, or else how this process would read. */
  readonly readPath: ReadPath;
  /** Why the node does not simply restart, although its files may be sound. */
  readonly startRefusal: string | undefined;
  /** The reason and the fix of `readPath`, if a read from the disk may block the node. */
  readonly readFallback: { readonly why: string; readonly fix: string } | undefined;
}

interface DoctorFlags {
  readonly json?: boolean;
}

export function defineDoctor(command: Command): void {
  command
    .argument('<directory>', 'the data directory of a node that is not running')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (directory: string, flags: DoctorFlags) => {
      const report = await examine(directory);
      const disk = await openNodeDisk(directory);
      const readPath = (await loadReadPath(disk)) ?? (await findReadPath(directory));
      const startRefusal = await findStartRefusal(disk, report);
      const readFallback =
        readPath.way === 'thread-pool' ? { why: readPath.why, fix: readPath.fix } : undefined;
      printOutput(flags, { ...report, readPath, readFallback, startRefusal }, formatReport);
      if (!report.isSound) process.exitCode = EXIT.failed;
    });
}

/**
 * Checks a data directory, including the subdirectories of further processes. Rejects with
 * BAD_OPTION if the directory is not that of a node, so that neither it nor a lock is created.
 */
async function examine(directory: string): Promise<DirectoryReport> {
  const status = await stat(directory).catch(() => undefined);
  if (!status?.isDirectory()) {
    throw badOption(
      `${directory} is not a directory`,
      'Name the data directory of a node (--data).',
    );
  }
  const names = await (await openNodeDisk(directory)).list();
  const processes = await listStoredProcesses(directory);
  if (!names.some(isStoredData) && processes.length === 0) {
    const fix = 'Name the data directory of one node, such as .kvorum/dev/n1.';
    throw badOption(`${directory} has no data of a node`, fix);
  }
  const folders = [directory, ...processes.map((number) => processDirectory(directory, number))];
  // A missing lock file is all that the check creates.
  if (folders.some((folder) => !existsSync(join(folder, LOCK_FILE_NAME)))) {
    runAsDirectoryOwner({ directory, isOwnEntry: isNeededNodeEntry });
  }
  const { identity, findings: own } = await examineProcess(directory);
  const findings = [...own];
  for (const number of processes) {
    const path = processDirectory(directory, number);
    const report = await examineProcess(path);
    findings.push(
      ...report.findings.map((each) => ({ ...each, file: join(basename(path), each.file) })),
    );
  }
  return { identity, findings, isSound: findings.every(({ verdict }) => verdict !== 'damaged') };
}

async function examineProcess(directory: string): Promise<DirectoryReport> {
  // The report contains what the recovery would log.
  return checkDirectory({ disk: await openNodeDisk(directory), log: silentLog });
}

/** Reads the records by which `kvorum start` keeps a node out of its cluster. */
async function findStartRefusal(
  disk: Disk,
  { identity, isSound }: DirectoryReport,
): Promise<string | undefined> {
  if (!isSound || identity === undefined) return undefined;
  const { refusal } = (await readAddressRecord({ disk, log: silentLog })) ?? {};
  if (refusal === DECLARED_LOST) return `the node does not start, because ${refusal}`;
  if (refusal !== undefined) return `the node was refused as a copy, because ${refusal}`;
  const left =
    identity.topology && findLeftMember(decodeTopology(identity.topology), identity.nodeId);
  return left && `${left.name} has left its cluster, and has handed over its keys`;
}

function formatReport({ findings, isSound, readPath, startRefusal }: DoctorReport): string {
  const width = Math.max(0, ...findings.map(({ file }) => file.length));
  const lines = findings.map((finding) => formatFinding(finding, width));
  lines.push(...formatReadPath(readPath));
  const damaged = findings.filter(({ verdict }) => verdict === 'damaged').length;
  const { stdout } = process;
  const sound =
    startRefusal === undefined
      ? styled('green', 'Sound: a restart will recover every acknowledged write.', stdout)
      : styled('yellow', `Sound, but ${startRefusal}.`, stdout);
  const verdict = isSound
    ? sound
    : styled('red', `Damaged: ${damaged} of ${findings.length} findings. ${ADVICE}`, stdout);
  return [...lines, verdict].join('\n');
}

function formatReadPath(path: ReadPath): string[] {
  if (path.way === 'batched') return ['Reads from disk are batched, and bypass the page cache.'];
  const way = path.way === 'page-cache' ? 'one by one through the page cache' : 'the thread pool';
  return [`Reads from disk take a slower path, ${way}: ${path.why}.`, path.fix];
}

const ADVICE =
  'Keep the directory: it may hold the only copy of some keys. If other nodes hold copies, ' +
  'rename it and start the node with a new one (docs/operating/troubleshoot.md); otherwise ' +
  'restore a backup.';

function formatFinding({ verdict, file, what, onStart }: DirectoryFinding, width: number): string {
  const line = `${verdict.padEnd(9)} ${file.padEnd(width)}  ${what}`;
  return onStart === undefined ? line : `${line}\n            a start ${onStart}`;
}
