// A mutable selector to which the words of ACL SETUSER are applied. Each word takes constant time,
// so that parsing a user with thousands of rules takes linear time.

import type { KeyPattern, Selector } from './user.ts';

export class MutableSelector {
  /** The key patterns, by their text. */
  keys: 'all' | Map<string, KeyPattern>;
  channels: 'all' | Set<string>;
  keyspaces: Selector['keyspaces'];
  #allowsAll: boolean;
  /** Maps the subject of each command rule to the rule, in the order of the rules. */
  readonly #rules = new Map<string, string>();
  /**
   * Maps a command to the subjects of the rules about its subcommands. Some of these rules may have
   * been removed since.
   */
  readonly #subcommands = new Map<string, string[]>();

  constructor({ keys, channels, keyspaces, allowsAll, rules }: Selector) {
    this.keys = keys === 'all' ? keys : new Map(keys.map((key) => [key.pattern, key]));
    this.channels = channels === 'all' ? channels : new Set(channels);
    this.keyspaces = keyspaces;
    this.#allowsAll = allowsAll;
    for (const rule of rules) this.addCommandRule(rule);
  }

  resetCommands(allowsAll: boolean): void {
    this.#allowsAll = allowsAll;
    this.#rules.clear();
    this.#subcommands.clear();
  }

  /**
   * Adds a command rule. A rule such as `-client` replaces the earlier rules about `client` and
   * `client|id`.
   */
  addCommandRule(rule: string): void {
    const subject = rule.slice(1);
    for (const each of [subject, ...(this.#subcommands.get(subject) ?? [])]) {
      this.#rules.delete(each);
    }
    this.#subcommands.delete(subject);
    this.#rules.set(subject, rule);
    const [command = ''] = subject.split('|', 1);
    if (command !== subject) {
      this.#subcommands.getOrInsert(command, []).push(subject);
    }
    // Drops leading rules that only repeat the default, because they have no effect.
    for (const [first, text] of this.#rules) {
      if (text.startsWith('+') !== this.#allowsAll) break;
      this.#rules.delete(first);
    }
  }

  toSelector(): Selector {
    const { keys, channels, keyspaces } = this;
    return {
      keys: keys === 'all' ? keys : [...keys.values()],
      channels: channels === 'all' ? channels : [...channels],
      keyspaces,
      allowsAll: this.#allowsAll,
      rules: [...this.#rules.values()],
    };
  }
}
