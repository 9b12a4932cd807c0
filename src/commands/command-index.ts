// Finds a command by its name.

export type Found<Entry> =
  | { readonly kind: 'command'; readonly command: Entry }
  | { readonly kind: 'unknown-command' }
  /** `parent` is a command such as CLIENT that has no subcommand of this name. */
  | { readonly kind: 'unknown-subcommand'; readonly parent: Entry };

interface IndexedCommand<Self> {
  readonly name: string;
  readonly subcommands?: readonly Self[] | undefined;
}

interface IndexEntry<Entry> {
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
 * passes through here, so the results are preallocated, and a lookup in the usual spelling
 * allocates only one short string.
 */
export class CommandIndex<Entry extends IndexedCommand<Entry>> {
  readonly #known = new Map<string, IndexEntry<Entry>>();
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
      const known: IndexEntry<Entry> = {
        command: { kind: 'command', command },
        noSubcommand: { kind: 'unknown-subcommand', parent: command },
        subcommands: subcommands && new Map(subcommands),
      };
      this.#commands.push(command);
      this.#known.set(command.name, known);
      this.#known.set(command.name.toUpperCase(), known);
    }
  }

  /**
   * Finds the command that the first one or two arguments name. `args` must not be empty. Without a
   * second argument, a container command such as CLIENT is itself the result.
   */
  find(args: readonly Buffer[]): Found<Entry> {
    const name = args[0] as Buffer;
    if (name.length > NAME_BYTES_MAX) return UNKNOWN;
    const typed = name.toString('latin1');
    const known = this.#known.get(typed) ?? this.#known.get(typed.toLowerCase());
    if (known === undefined) return UNKNOWN;
    const sub = args[1];
    if (known.subcommands === undefined || sub === undefined) return known.command;
    if (sub.length > NAME_BYTES_MAX) return known.noSubcommand;
    return known.subcommands.get(sub.toString('latin1').toLowerCase()) ?? known.noSubcommand;
  }

  /** Finds a command by its full name, `client|id` for a subcommand. */
  named(name: string): Entry | undefined {
    const found = this.find(name.split('|', 2).map((word) => Buffer.from(word)));
    if (found.kind !== 'command' || found.command.name !== name.toLowerCase()) return undefined;
    return found.command;
  }
}
