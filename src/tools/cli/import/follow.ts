// `kvorum import URL --follow` and `--cutover`: their options and their output.

import { escapeControls } from '../../../base/byte-text.ts';
import { badOption } from '../../../base/errors.ts';
import { governMainHeap } from '../../../base/host/heap-governor.ts';
import { onStopSignals } from '../../../base/host/stop-signals.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import { ClusterCopies } from '../../admin/backup/cluster-copies.ts';
import { fetchJson } from '../../admin/http-request.ts';
import { requestCutover } from '../../admin/import/follow/cutover-request.ts';
import { follow } from '../../admin/import/follow/importer.ts';
import { type LiveSource, nameOfSource } from '../../admin/import/follow/source-primaries.ts';
import type { FollowStatus } from '../../admin/import/follow/synchronization.ts';
import { ImportTarget } from '../../admin/import/target/import-target.ts';
import { formatInteger, formatKeyCount, formatProgress } from '../../admin/progress.ts';
import { durationMs } from '../../config/node-setting.ts';
import { type KeyFlags, resolveDestination } from '../keys/key-command.ts';
import { exitBySignal } from '../terminal/exit-code.ts';
import { printJson, printNote, printOutput } from '../terminal/output.ts';

export interface FollowFlags extends KeyFlags {
  readonly mirror?: boolean;
  readonly expiryMargin?: string;
}

export const EXPIRY_MARGIN = '30s';
const EXPIRY_MARGIN_MS = { min: 1_000, max: 86_400_000 } as const;
const STATUS_INTERVAL_MS = { terminal: 250, json: 1_000, log: 10_000 } as const;

export async function runFollow(source: LiveSource, flags: FollowFlags): Promise<void> {
  const expiryMarginMs = durationMs(flags.expiryMargin ?? EXPIRY_MARGIN, '--expiry-margin');
  if (expiryMarginMs < EXPIRY_MARGIN_MS.min || expiryMarginMs > EXPIRY_MARGIN_MS.max) {
    throw badOption('--expiry-margin is out of range', 'Give a duration from 1s to 24h.');
  }
  const { options, home } = await resolveTarget(source, flags);
  await using target = new ImportTarget(options);
  governMainHeap();
  const printer = new StatusPrinter(flags);
  const stopping = new AbortController();
  const ignoreSignals = onStopSignals({
    onStop: (signal) => stopping.abort(signal),
    onSecond: exitBySignal,
  });
  try {
    await follow(target, {
      source,
      home,
      expiryMarginMs,
      isMirror: flags.mirror === true,
      signal: stopping.signal,
      readDefinitions: () => fetchJson(flags, '/v1/keyspaces'),
      openCluster: () => ClusterCopies.open(flags),
      onStatus: (status) => printer.show(status),
      onNote: (text) => printer.note(text),
    });
  } catch (error) {
    if (!stopping.signal.aborted) throw error;
    printer.note('Stopped without a cutover. Repeat the command to load a new snapshot.');
    exitBySignal(stopping.signal.reason);
  } finally {
    printer.clear();
    ignoreSignals();
  }
}

export async function runCutover(source: LiveSource, flags: KeyFlags): Promise<void> {
  const { options, home } = await resolveTarget(source, flags);
  await using target = new ImportTarget(options);
  const sourceName = nameOfSource(source);
  await requestCutover(target, { home, sourceName, timeoutMs: source.timeoutMs });
  printOutput(flags, { phase: 'done' }, () => {
    return `All writes of ${sourceName} are applied. Switch the clients to the cluster.`;
  });
}

async function resolveTarget({ url }: LiveSource, flags: KeyFlags) {
  const { keyspace, ...options } = await resolveDestination(flags);
  if (keyspace !== undefined && url.database === undefined) {
    const fix = 'End the source with the number of its database: redis://HOST:PORT/0';
    throw badOption(`keyspace ${keyspace} can follow only one database`, fix);
  }
  return { options, home: keyspace ?? url.database ?? '0' };
}

/** Prints each new phase at once, and the progress within a phase at intervals. */
class StatusPrinter {
  readonly #style: keyof typeof STATUS_INTERVAL_MS;
  #phase: FollowStatus['phase'] | undefined;
  #phaseStartMs = 0;
  #nextAtMs = 0;

  constructor({ json }: KeyFlags) {
    const textStyle = process.stderr.isTTY ? 'terminal' : 'log';
    this.#style = json ? 'json' : textStyle;
  }

  show(status: FollowStatus): void {
    if (status.phase === this.#phase && performance.now() < this.#nextAtMs) return;
    if (status.phase !== this.#phase) this.#phaseStartMs = performance.now();
    this.#phase = status.phase;
    this.#nextAtMs = performance.now() + STATUS_INTERVAL_MS[this.#style];
    const seconds = (performance.now() - this.#phaseStartMs) / 1_000;
    const line = `${status.phase}: ${formatStatus(status, seconds)}`;
    this.clear();
    if (this.#style === 'json') printJson(status);
    else if (this.#style === 'log' || status.phase === 'done') printNote(line);
    else process.stderr.write(line);
  }

  note(text: string): void {
    this.clear();
    printNote(escapeControls(text));
  }

  clear(): void {
    if (this.#style === 'terminal') process.stderr.write('\r\x1b[K');
  }
}

/** `seconds` is the time since the phase began. */
function formatStatus(status: FollowStatus, seconds: number): string {
  const keys = formatKeyCount(status.keys);
  const commands = `${formatInteger(status.commands)} commands`;
  const lag = `lag ${(status.lagMs / 1_000).toFixed(1)} s (${formatByteSize(status.lagBytes)})`;
  if (status.phase === 'receiving') return keys;
  if (status.phase === 'loading') {
    const { loadedKeys, loadedBytes: bytes } = status;
    const pace =
      bytes > 0 ? [formatProgress({}, { share: bytes / status.bytes, bytes }, seconds)] : [];
    return [`${formatInteger(loadedKeys)} of ${keys}`, ...pace, lag].join(', ');
  }
  return status.phase === 'done' ? `${keys} and ${commands}` : `${commands}, ${lag}`;
}
