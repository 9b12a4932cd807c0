// Finds a command by its name.

export type Found<Entry> =
  | { readonly kind: 'command'; readonly command: Entry }
  | { readonly kind: 'unknown-command' }
  /** `parent` is a command such as CLIENT that has no subcommand of this name. */
  | { readonly kind: 'unknown-subcommand'; readonly parent: Entry };

/** The read-only part of a CommandIndex. */
export interface CommandLookup<Entry> {
  find(args: readonly Buffer[]): Found<Entry>;
  named(name: string): Entry | undefined;
}

interface IndexedCommand<Self> {
  readonly name: string;
  readonly subcommands?: readonly Self[] | undefined;
}

interface IndexEntry<Entry> {
  readonly name: string;
  /** Another entry whose name has the same hash. */
  readonly next: IndexEntry<Entry> | undefined;
  readonly command: Found<Entry>;
  readonly noSubcommand: Found<Entry>;
  /** The subcommands by name, or undefined if the command has none. */
  readonly subcommands: ReadonlyMap<string, Found<Entry>> | undefined;
}

/**
 * Maximum length of a command name. Longer names are rejected without being converted to a string.
 */
const NAME_BYTES_MAX = 32;
const UNKNOWN: Found<never> = { kind: 'unknown-command' };

/**
 * Finds commands by the names that clients send, ignoring case. A failed lookup reports whether the
 * command or the subcommand is unknown, because clients match the two error texts. Every command
 * passes through here, so the results are preallocated, and the name is hashed and compared as
 * bytes.
 */
export class CommandIndex<Entry extends IndexedCommand<Entry>> {
  readonly #known = new Map<number, IndexEntry<Entry>>();
  readonly #byFullName = new Map<string, Entry>();
  readonly #commands: Entry[] = [];

  constructor(commands: readonly Entry[]) {
    this.add(commands);
  }

  get commands(): readonly Entry[] {
    return this.#commands;
  }

  add(commands: readonly Entry[]): void {
    for (const command of commands) {
      const subcommands = command.subcommands?.map((sub): [string, Found<Entry>] => [
        sub.name.slice(command.name.length + 1),
        { kind: 'command', command: sub },
      ]);
      const hash = hashName(Buffer.from(command.name));
      const known: IndexEntry<Entry> = {
        name: command.name,
        next: this.#known.get(hash),
        command: { kind: 'command', command },
        noSubcommand: { kind: 'unknown-subcommand', parent: command },
        subcommands: subcommands && new Map(subcommands),
      };
      this.#commands.push(command);
      this.#known.set(hash, known);
      this.#byFullName.set(command.name, command);
      for (const sub of command.subcommands ?? []) this.#byFullName.set(sub.name, sub);
    }
  }

  /**
   * Finds the command that the first one or two arguments name. `args` must not be empty. Without a
   * second argument, a container command such as CLIENT is itself the result.
   */
  find(args: readonly Buffer[]): Found<Entry> {
    const name = args[0] as Buffer;
    if (name.length > NAME_BYTES_MAX) return UNKNOWN;
    let known = this.#known.get(hashName(name));
    while (known !== undefined && !isSpellingOf(name, known.name)) known = known.next;
    if (known === undefined) return UNKNOWN;
    const sub = args[1];
    if (known.subcommands === undefined || sub === undefined) return known.command;
    if (sub.length > NAME_BYTES_MAX) return known.noSubcommand;
    return known.subcommands.get(sub.toString('latin1').toLowerCase()) ?? known.noSubcommand;
  }

  /** Finds a command by its full name, `client|id` for a subcommand. */
  named(name: string): Entry | undefined {
    return this.#byFullName.get(name) ?? this.#byFullName.get(name.toLowerCase());
  }
}

function hashName(name: Buffer): number {
  let hash = 0;
  for (let at = 0; at < name.length; at++) {
    hash = (Math.imul(hash, 31) + toLowerCase(name[at] as number)) & 0x3fff_ffff;
  }
  return hash;
}

/** Compares bytes with a lower-case name, ignoring case. */
export function isSpellingOf(typed: Buffer, name: string): boolean {
  if (typed.length !== name.length) return false;
  for (let at = 0; at < name.length; at++) {
    if (toLowerCase(typed[at] as number) !== name.charCodeAt(at)) return false;
  }
  return true;
}

function toLowerCase(byte: number): number {
  return byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte;
}
