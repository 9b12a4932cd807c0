// The results that the manual promises for an active-active key, computed from the commands
// themselves. It shares no code with src/dynamo/crdt/, and knows no dots, tables or sums of runs:
// only which commands each command had seen, and their times.

import { fromMillis } from '../../../src/dynamo/causality/hybrid-clock.ts';

export type CollectionType = 'hash' | 'set' | 'zset';
export type KeyType = CollectionType | 'string';

export type Command =
  /** SET, or a lock if it is logged. */
  | { readonly kind: 'set'; readonly value: string; readonly expiresAt: number }
  /** A collection that replaces the key, as by RENAME or a load. */
  | { readonly kind: 'store'; readonly type: CollectionType; readonly names: readonly string[] }
  | { readonly kind: 'delete' }
  | { readonly kind: 'expire'; readonly expiresAt: number }
  | {
      readonly kind: 'write';
      readonly type: CollectionType;
      readonly name: string;
      readonly value: string;
    }
  | { readonly kind: 'remove'; readonly type: CollectionType; readonly name: string }
  /** The name of a string is empty. */
  | {
      readonly kind: 'add';
      readonly type: KeyType;
      readonly name: string;
      readonly amount: number;
    };

/** What a client reads. */
export interface KeyValue {
  readonly type: KeyType;
  readonly elements: Readonly<Record<string, string>>;
  readonly expiresAt: number;
  /** Whether a DEL or an expiry change needs the log. */
  readonly isLogged: boolean;
}

export interface Execution {
  readonly command: Command;
  /** The process that ran the command. It also breaks ties of times. */
  readonly process: number;
  readonly isLogged: boolean;
  readonly time: number;
  /** All commands that this command had seen, directly or not. */
  readonly past: ReadonlySet<Event>;
  /** If the command found the key expired, the hybrid time of that expiry. */
  readonly expiredAt: number | undefined;
  /** Whether the command found no trace of the key. */
  readonly isAbsent: boolean;
}

export interface Event extends Execution {
  /** The value that the command has found, unless that had expired. */
  readonly found: KeyValue | undefined;
  /** What the key holds afterwards; undefined if nothing. */
  readonly holds: KeyType | 'logged' | undefined;
  readonly writes: readonly Write[];
  /** The increments that this command had seen and has overwritten or removed. */
  readonly erases: ReadonlySet<Event>;
  /** The latest SET among this command and its past; undefined if there is none. */
  readonly set: Pick<Event, 'process' | 'time'> | undefined;
  readonly expiry: Setting;
  /** The writes that passed expiries had ended for this command, and the time of the last end. */
  readonly ended: ReadonlySet<Write>;
  readonly endTime: number;
}

interface Write {
  readonly type: KeyType;
  readonly name: string;
  /** A value, or an increment with the earlier increments that its process has kept counting. */
  readonly value: string | Event[];
  readonly time: number;
  readonly process: number;
  readonly isLogged: boolean;
}

interface Setting {
  readonly time: number;
  /** When the value's expiry was first set; 0 if never. */
  readonly firstTime: number;
  readonly expiresAt: number;
}

const NO_SETTING: Setting = { time: 0, firstTime: 0, expiresAt: 0 };

/** The value of each element that the command `store` writes. */
export function storedValueOf(type: CollectionType): string {
  return type === 'set' ? '' : '7';
}

function compare(a: Pick<Event, 'process' | 'time'>, b: typeof a): number {
  return a.time - b.time || a.process - b.process;
}

function compareSettings(a: Setting, b: Setting): number {
  return a.time - b.time || a.expiresAt - b.expiresAt;
}

/** Whether the command is a plain SET of a value that is no integer. */
function setsText({ command, isLogged }: Event): boolean {
  return command.kind === 'set' && !isLogged && !Number.isInteger(Number(command.value));
}

/** The consequences of a set of commands that includes the past of each. */
export class Outcome {
  readonly #events: readonly Event[];
  readonly set: Event['set'];
  /** The commands that no other command has seen. */
  readonly #latest: readonly Event[];
  /** The latest DEL or passed expiry. */
  endTime: number;
  /** The writes that no command has removed, and that follow every SET, DEL and passed expiry. */
  standing: readonly Write[];
  /** The writes that would stand without the passed expiries which no command has met. */
  readonly ended = new Set<Write>();

  constructor(events: ReadonlySet<Event>) {
    const all = [...events];
    this.#events = all;
    this.set = all
      .flatMap(({ set }) => set ?? [])
      .sort(compare)
      .at(-1);
    const deletes = all.filter(({ command }) => command.kind === 'delete');
    this.#latest = all.filter((event) => !all.some(({ past }) => past.has(event)));
    this.endTime = Math.max(
      0,
      ...deletes.map(({ time }) => time),
      ...all.map(({ endTime }) => endTime),
    );
    this.standing = all.flatMap((event) => {
      return event.writes.filter((write) => {
        if (this.set !== undefined && compare(write, this.set) < 0) return false;
        if (write.time < this.endTime && !write.isLogged) return false;
        return !all.some((other) => other.past.has(event) && removes(other, write));
      });
    });
    for (let end = this.#findEnd(); end !== 0; end = this.#findEnd()) {
      for (const write of this.standing)
        if (write.isLogged || write.time < end) this.ended.add(write);
      this.standing = this.standing.filter((write) => !this.ended.has(write));
      this.endTime = Math.max(this.endTime, end);
    }
  }

  /**
   * Returns the time of the latest expiry that a concurrent command has outlived, and that no later
   * setting may have replaced in time; 0 if there is none.
   */
  #findEnd(): number {
    if (this.holds === undefined) return 0;
    const holders = this.#holders();
    const ends = holders.map((event) => {
      const { expiry } = event;
      if (expiry.expiresAt === 0 || setsText(event)) return 0;
      const end = Math.max(fromMillis(expiry.expiresAt), event.time + 1);
      const isOutlived = this.#latest.some((other) => {
        return other.time >= end && other.expiry.expiresAt !== expiry.expiresAt;
      });
      const isReplaced = holders.some((other) => {
        return compareSettings(other.expiry, expiry) > 0 && other.expiry.firstTime < end;
      });
      return isOutlived && !isReplaced ? end : 0;
    });
    return Math.max(0, ...ends);
  }

  get holds(): Event['holds'] {
    if (this.standing.some(({ isLogged }) => isLogged)) return 'logged';
    return this.standing.toSorted(compare).at(-1)?.type;
  }

  /** Returns the value, even if it has expired. */
  read(): KeyValue | undefined {
    const { holds } = this;
    if (holds === undefined) return undefined;
    const type = holds === 'logged' ? 'string' : holds;
    const names = this.standing.filter((write) => write.type === type).map(({ name }) => name);
    const elements = Object.fromEntries(names.map((name) => [name, this.#valueOf(type, name)]));
    return { type, elements, expiresAt: this.setting().expiresAt, isLogged: holds === 'logged' };
  }

  /** Returns the latest setting of the expiry that the latest commands on this value have left. */
  setting(): Setting {
    const settings = this.#holders().map(({ expiry }) => expiry);
    const firstTimes = settings.map(({ firstTime }) => firstTime).filter((time) => time !== 0);
    const latest = settings.sort(compareSettings).at(-1) ?? NO_SETTING;
    return { ...latest, firstTime: firstTimes.length === 0 ? 0 : Math.min(...firstTimes) };
  }

  /** Returns the latest commands on this value. */
  #holders(): Event[] {
    const { holds, set } = this;
    const isSet = (holds === 'string' || holds === 'logged') && this.#baseOf('string', '');
    return this.#latest
      .filter((event) => event.holds === holds && (set === undefined || compare(event, set) >= 0))
      .filter((event) => holds === 'logged' || event.time >= this.endTime)
      .filter((event) => !isSet || (event.set !== undefined && compare(event.set, set!) === 0));
  }

  /** Returns the totals that add to an element. */
  totalsOf(type: KeyType, name: string): Write[] {
    const base = this.#baseOf(type, name);
    return this.#writesOf(type, name).filter((write) => {
      return typeof write.value !== 'string' && (base === undefined || compare(write, base) > 0);
    });
  }

  #valueOf(type: KeyType, name: string): string {
    const base = (this.#baseOf(type, name)?.value ?? '0') as string;
    const totals = this.totalsOf(type, name);
    if (totals.length === 0 || Number.isNaN(Number(base))) return base;
    const amounts = totals
      .flatMap(({ value }) => value as Event[])
      .filter((increment) => !this.#events.some(({ erases }) => erases.has(increment)))
      .map(({ command }) => (command.kind === 'add' ? command.amount : 0));
    return String(amounts.reduce((sum, amount) => sum + amount, Number(base)));
  }

  #baseOf(type: KeyType, name: string): Write | undefined {
    const values = this.#writesOf(type, name).filter(({ value }) => typeof value === 'string');
    return values.sort(compare).at(-1);
  }

  #writesOf(type: KeyType, name: string): Write[] {
    return this.standing.filter((write) => write.type === type && write.name === name);
  }
}

/** Whether a command removes a write that it has seen. */
function removes(
  { command, ended, found, process }: Pick<Event, 'command' | 'ended' | 'found' | 'process'>,
  write: Write,
): boolean {
  if (found === undefined || write.type !== found.type || ended.has(write)) return true;
  switch (command.kind) {
    case 'expire':
      return write.isLogged;
    case 'write':
    case 'remove':
      return write.name === command.name;
    case 'add':
      return (
        write.name === command.name && typeof write.value !== 'string' && write.process === process
      );
    default:
      return true;
  }
}

/** Completes the record of a command with what follows from its past. */
export function eventOf(execution: Execution): Event {
  const { command, expiredAt, isAbsent, past, process, time } = execution;
  const before = new Outcome(past);
  const found = expiredAt === undefined && !isAbsent ? before.read() : undefined;
  const { ended } = before;
  const removed = before.standing.filter((write) =>
    removes({ command, ended, found, process }, write),
  );
  const isContinued = (write: Write) =>
    command.kind === 'add' && found?.type === write.type && write.process === process;
  const erased = [...ended, ...removed.filter((write) => !isContinued(write))].filter(
    (write) => typeof write.value !== 'string',
  );
  const isReplacing = command.kind === 'set' || command.kind === 'store';
  const writes: Write[] = [];
  const event: Event = {
    ...execution,
    found,
    holds: holdsAfter(execution, found),
    writes,
    erases: new Set(erased.flatMap(({ value }) => value as Event[])),
    set: isReplacing ? { process, time } : before.set,
    expiry: settingAfter(execution, before, found),
    ended,
    endTime: Math.max(before.endTime, expiredAt ?? 0),
  };
  writes.push(...writesOf(event, before));
  return event;
}

function writesOf(event: Event, before: Outcome): Write[] {
  const { command, found, isLogged, process, time } = event;
  const common = { process, time, isLogged: false };
  switch (command.kind) {
    case 'set':
      return [{ ...common, type: 'string', name: '', value: command.value, isLogged }];
    case 'store': {
      const { names, type } = command;
      return names.map((name) => ({ ...common, type, name, value: storedValueOf(type) }));
    }
    case 'write':
      return [{ ...common, type: command.type, name: command.name, value: command.value }];
    case 'add': {
      const { name, type } = command;
      const own = found && before.totalsOf(type, name).find((each) => each.process === process);
      return [{ ...common, type, name, value: [...((own?.value ?? []) as Event[]), event] }];
    }
    // The extension of a lock grants the lock again.
    case 'expire':
      return before.standing.filter((write) => write.isLogged);
    default:
      return [];
  }
}

function holdsAfter({ command, isLogged }: Execution, found: KeyValue | undefined): Event['holds'] {
  if (command.kind === 'delete') return undefined;
  if (command.kind === 'set') return isLogged ? 'logged' : 'string';
  if (command.kind === 'store') return command.type;
  if (command.kind === 'remove' && Object.keys(found!.elements).length === 1) return undefined;
  if (found?.isLogged) return 'logged';
  return command.kind === 'expire' ? found!.type : command.type;
}

function settingAfter(execution: Execution, before: Outcome, found: KeyValue | undefined): Setting {
  const { command, isAbsent, time } = execution;
  if (command.kind === 'set') return { time, firstTime: time, expiresAt: command.expiresAt };
  if (command.kind === 'store') return { time, firstTime: time, expiresAt: 0 };
  const old = before.setting();
  if (command.kind === 'expire')
    return { time, firstTime: old.firstTime || time, expiresAt: command.expiresAt };
  if (found !== undefined) return holdsAfter(execution, found) ? old : { ...old, expiresAt: 0 };
  // A new value overrules the settings for the old value, but no setting for another new value.
  const end = Math.max(before.endTime, old.time === 0 ? 0 : old.time + 1);
  return isAbsent || end === 0 ? NO_SETTING : { time: end, firstTime: time, expiresAt: 0 };
}
