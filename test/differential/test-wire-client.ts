// A client that keeps the wire type of every reply, so that two servers can be compared exactly.

import { connect, type Socket } from 'node:net';

/** A command. Each word is a Latin-1 string with one character per byte. */
export type Words = readonly string[];

/**
 * A reply. A scalar is its type character followed by its text: `:1`, `$abc`, `,1.5`, `-ERR …`,
 * `_`. The nulls of RESP2 are `null` and `null-array`. The items of a map alternate keys and
 * values.
 */
export type Wire = string | { readonly type: string; readonly items: readonly Wire[] };

export class WireClient {
  readonly #socket: Socket;
  readonly #waiting: { resolve(reply: Wire): void; reject(error: Error): void }[] = [];
  readonly #unclaimed: Wire[] = [];
  #received = '';
  #at = 0;

  constructor(port: number) {
    this.#socket = connect(port, '127.0.0.1').setNoDelay().setEncoding('latin1');
    this.#socket.on('data', (chunk: string) => this.#receive(chunk));
    this.#socket.on('close', () => {
      for (const each of this.#waiting.splice(0)) each.reject(new Error('the connection closed'));
    });
  }

  /** Sends commands in one pipeline and returns their replies. */
  send(commands: readonly Words[]): Promise<Wire[]> {
    const encode = (words: Words) =>
      `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
    this.#socket.write(commands.map(encode).join(''), 'latin1');
    return Promise.all(commands.map(() => this.next()));
  }

  async call(...words: Words): Promise<Wire> {
    return (await this.send([words]))[0] as Wire;
  }

  /** Returns the next reply or message. */
  next(): Promise<Wire> {
    const reply = this.#unclaimed.shift();
    if (reply !== undefined) return Promise.resolve(reply);
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  close(): void {
    this.#socket.destroy();
  }

  #receive(chunk: string): void {
    this.#received += chunk;
    while (true) {
      this.#at = 0;
      const reply = this.#parse();
      if (reply === undefined) return;
      this.#received = this.#received.slice(this.#at);
      const waiter = this.#waiting.shift();
      if (waiter === undefined) this.#unclaimed.push(reply);
      else waiter.resolve(reply);
    }
  }

  #parse(): Wire | undefined {
    const end = this.#received.indexOf('\r\n', this.#at);
    if (end < 0) return undefined;
    const line = this.#received.slice(this.#at, end);
    const [type, count] = [line.charAt(0), Number(line.slice(1))];
    this.#at = end + 2;
    if (type === '$' || type === '=') {
      if (count < 0) return 'null';
      this.#at += count + 2;
      if (this.#at > this.#received.length) return undefined;
      return type + this.#received.slice(end + 2, this.#at - 2);
    }
    if (!'*~%>'.includes(type)) return line;
    if (count < 0) return 'null-array';
    const items: Wire[] = [];
    while (items.length < (type === '%' ? 2 * count : count)) {
      const item = this.#parse();
      if (item === undefined) return undefined;
      items.push(item);
    }
    return { type, items };
  }
}

/** Returns the items of an aggregate, and none for a scalar. */
export function itemsOf(reply: Wire | undefined): readonly Wire[] {
  return reply === undefined || typeof reply === 'string' ? [] : reply.items;
}

/** Returns the text of a scalar without its type character. */
export function textOf(reply: Wire | undefined): string {
  return typeof reply === 'string' ? reply.slice(1) : '';
}

/** Formats a reply on one line. Two replies are equal if their lines are. */
export function formatWire(reply: Wire): string {
  if (typeof reply === 'string') return JSON.stringify(reply);
  return `${reply.type}[${reply.items.map(formatWire).join(' ')}]`;
}
