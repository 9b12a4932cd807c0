// The operations that are available to a running script. It has no other access to anything
// outside Lua.

import type { Limits } from '../../../parts/lua/lua.ts';
import type { Protocol, ScriptValue } from './script-values.ts';

/** Our log level for each level of `redis.log`. */
export const LOG_LEVELS = ['debug', 'debug', 'info', 'warn'] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

/**
 * The operations that a running script can request from the server. Command arguments hold one byte
 * per character. An exception thrown by the host stops the script, which cannot catch it.
 */
export interface ScriptHost extends Limits {
  /**
   * Runs a command. If `maySuspend`, the host may return undefined instead of a reply. That
   * suspends the script, which makes the same call again when it continues.
   */
  call(words: readonly string[], protocol: Protocol, maySuspend: boolean): ScriptValue | undefined;
  /** Whether the user may run the command; undefined if there is no such command. */
  isAllowed(words: readonly string[]): boolean | undefined;
  log(level: LogLevel, text: string): void;
  /** The time for `os.clock`, from an arbitrary origin. */
  seconds(): number;
}
