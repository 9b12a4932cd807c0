// The interface between workloads, which decide what to send and which replies are correct, and
// the load generators, which decide when to send it.

import type { RespValue } from '../../src/tools/client/reply-parser.ts';

export interface Request {
  /** One or more encoded commands; each character is a byte. */
  readonly text: string;
  /** The number of commands in `text`; 1 by default. */
  readonly commandCount?: number;
  readonly isWrite: boolean;
  /**
   * Verifies the reply to the last command and throws WrongReply if it is incorrect. Returns the
   * next request of the same operation, if there is one.
   */
  verify(reply: RespValue): Request | undefined;
  /** Called instead of `verify` after an error or without a reply: the outcome is unknown. */
  onFailure?(): void;
}

/** Returns the first request of the next operation, or undefined if the workload is complete. */
export type Workload = () => Request | undefined;

export class WrongReply extends Error {}

const SHOWN_CHARACTERS_MAX = 40;

export function wrongReply(command: string, reply: RespValue, expected: string): WrongReply {
  const shown = JSON.stringify(String(reply).slice(0, SHOWN_CHARACTERS_MAX));
  return new WrongReply(`${command} returned ${shown} instead of ${expected}`);
}

export function expectOk(reply: RespValue): undefined {
  if (reply !== 'OK') throw wrongReply('SET', reply, 'OK');
}

/** Encodes a command whose arguments contain only Latin-1 characters. */
export function command(...words: readonly string[]): string {
  let text = `*${words.length}\r\n`;
  for (const word of words) text += `$${word.length}\r\n${word}\r\n`;
  return text;
}

/** Limits a workload to `count` operations. */
export function take(count: number, workload: Workload): Workload {
  let remaining = count;
  return () => (remaining-- > 0 ? workload() : undefined);
}
