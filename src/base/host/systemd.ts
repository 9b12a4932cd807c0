// What a process tells systemd: its progress, and the priorities of its lines in the journal.
//
// Node.js cannot send datagrams to a Unix socket, so notifications go through the program
// systemd-notify. The unit therefore needs NotifyAccess=all.

import { execFile } from 'node:child_process';
import { fstatSync } from 'node:fs';
import { promisify } from 'node:util';
import { messageOf } from '../errors.ts';
import { errnoOf } from './disk/node-disk-file.ts';
import { type Clock, type Log, sleep, type Timer } from './host.ts';

/** The priorities of syslog. The journal gives `info` to lines without a priority. */
const PRIORITIES = { error: 3, warn: 4, info: 6, debug: 7 } as const;
const RETRY_MS = 1_000;
const ATTEMPTS_MAX = 60;
/** Each change of the status starts a program, so shorter waits are not shown. */
const STATUS_INTERVAL_MS = 1_000;

export type Priority = keyof typeof PRIORITIES;

/**
 * Whether the descriptor writes to the journal. The presence of JOURNAL_STREAM is not enough,
 * because child processes with other streams inherit it.
 */
export function isJournal(descriptor: number): boolean {
  if (process.env.JOURNAL_STREAM === undefined) return false;
  const { dev, ino } = fstatSync(descriptor, { bigint: true });
  return process.env.JOURNAL_STREAM === `${dev}:${ino}`;
}

/** Whether this process runs as a service of systemd. */
export function isService(): boolean {
  return process.env.SYSTEMD_EXEC_PID === String(process.pid) || isJournal(2);
}

/** Begins each line with the prefix that the journal removes, and takes for its priority. */
export function addPriority(text: string, priority: Priority): string {
  return text.replace(/^(?=.)/gm, `<${PRIORITIES[priority]}>`);
}

/** Sends notifications in order. It does nothing unless the unit has Type=notify. */
export class ServiceNotifier {
  readonly #socket = process.env.NOTIFY_SOCKET;
  readonly #clock: Clock;
  readonly #log: Log;
  #sent: Promise<void> = Promise.resolve();
  #status = '';
  #timer: Timer | undefined;

  constructor({ clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#clock = clock;
    this.#log = log;
    // The programs that a node starts must not speak for the service.
    delete process.env.NOTIFY_SOCKET;
  }

  /** Sets the line that `systemctl status` shows. */
  showStatus(status: string): Promise<void> {
    if (status === this.#status) return this.#sent;
    this.#status = status;
    return this.#notify([`--status=${status}`]);
  }

  /** Keeps showing why the service waits, if it does. A later call replaces the function. */
  followWaits(describeWait: () => string | undefined): void {
    if (this.#socket === undefined) return;
    this.#timer?.cancel();
    this.#timer = this.#clock.after(STATUS_INTERVAL_MS, () => {
      void this.showStatus(describeWait() ?? '');
      this.followWaits(describeWait);
    });
  }

  /** Lets `systemctl start` return, and clears the status. */
  reportStarted(): Promise<void> {
    this.#status = '';
    return this.#notify(['--ready', '--status=']);
  }

  #notify(flags: readonly string[]): Promise<void> {
    if (this.#socket !== undefined) this.#sent = this.#sent.then(() => this.#send(flags));
    return this.#sent;
  }

  /** Runs systemd-notify, with retries because it may fail or time out on a busy machine. */
  async #send(flags: readonly string[]): Promise<void> {
    const env = { PATH: `${process.env.PATH}:/usr/bin:/bin`, NOTIFY_SOCKET: this.#socket };
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
      try {
        await promisify(execFile)('systemd-notify', flags, { env });
        return;
      } catch (error) {
        const fix = 'Install systemd-notify, or remove Type=notify from the unit.';
        this.#log.warn('systemd not notified', { why: messageOf(error), fix });
        if (errnoOf(error) === 'ENOENT') return;
        await sleep(this.#clock, RETRY_MS);
      }
    }
  }
}
