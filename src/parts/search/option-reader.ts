// Reads the arguments of FT.CREATE and FT.SEARCH, and defines the error with which all bad input
// is refused. Like all texts of this folder, arguments are byte strings (base/byte-text.ts).

/** No option has a longer name, and an error quotes no more of an argument. */
const QUOTED_BYTES_MAX = 128;
const DECIMAL = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;
const INFINITE = /^[+-]?inf(inity)?$/i;

/** Bad input. The message is the whole error reply; clients compare some of these texts. */
export class SearchError extends Error {}

export function refuse(message: string): never {
  throw new SearchError(message);
}

/** Refuses something that Redis offers, and that would change the results. */
export function refuseUnsupported(feature: string, advice = 'Leave it out.'): never {
  return refuse(`ERR Kvorum does not support ${feature}. ${advice}`);
}

/** Shortens an argument for an error message. */
export function abbreviate(text: string): string {
  return text.length > QUOTED_BYTES_MAX ? `${text.slice(0, QUOTED_BYTES_MAX)}...` : text;
}

/** Parses a decimal number or an infinity. */
export function parseNumber(text: string): number | undefined {
  if (DECIMAL.test(text)) return Number(text);
  if (!INFINITE.test(text)) return undefined;
  return text.startsWith('-') ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
}

export function parseCount(text: string): number | undefined {
  return /^\d{1,19}$/.test(text) ? Number(text) : undefined;
}

export class OptionReader {
  readonly #words: readonly Buffer[];
  #at = 0;

  constructor(words: readonly Buffer[]) {
    this.#words = words;
  }

  /** The number of words that have been read. */
  get position(): number {
    return this.#at;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#words.length;
  }

  /** Returns the next word in upper case without consuming it, or '' at the end. */
  peekKeyword(): string {
    const word = this.#words[this.#at]?.toString('latin1', 0, QUOTED_BYTES_MAX) ?? '';
    return word.replace(/[a-z]+/g, (letters) => letters.toUpperCase());
  }

  /** Consumes the next word if it is this keyword. */
  skip(keyword: string): boolean {
    if (this.peekKeyword() !== keyword) return false;
    this.#at += 1;
    return true;
  }

  /** Reads an argument of `option`. */
  readBytes(option: string): Buffer {
    const word = this.#words[this.#at++];
    return word ?? refuseArgument(option, 'Expected an argument, but none provided');
  }

  readText(option: string): string {
    return this.readBytes(option).toString('latin1');
  }

  readKeyword(option: string): string {
    const keyword = this.peekKeyword();
    this.readBytes(option);
    return keyword;
  }

  readNumber(option: string): number {
    return parseNumber(this.readText(option)) ?? refuseArgument(option);
  }

  readCount(option: string): number {
    return parseCount(this.readText(option)) ?? refuseArgument(option);
  }

  /** redis-py computes milliseconds from seconds, and then sends `1500.0`. Redis accepts that. */
  readMilliseconds(option: string): number {
    return parseCount(this.readText(option).replace(/\.0$/, '')) ?? refuseArgument(option);
  }

  /** Reads a count and that many words. */
  readList(option: string): Buffer[] {
    const count = this.readCount(option);
    const list: Buffer[] = [];
    while (list.length < count) list.push(this.readBytes(option));
    return list;
  }

  readTexts(option: string): string[] {
    return this.readList(option).map((word) => word.toString('latin1'));
  }
}

export function refuseArgument(
  option: string,
  reason = 'Could not convert argument to expected type',
): never {
  return refuse(`Bad arguments for ${option}: ${reason}`);
}
