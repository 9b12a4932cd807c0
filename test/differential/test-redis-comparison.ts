// Runs a script on our engine and on redis-server, and reports where their replies differ.

import { RespWriter } from '../../src/redis/commands/replies/resp-writer.ts';
import { sha1Of, syntaxErrorReply } from '../../src/redis/commands/scripts/script-cache.ts';
import { CompiledScripts, runProgram } from '../../src/redis/commands/scripts/script-engine.ts';
import type { ScriptHost } from '../../src/redis/commands/scripts/script-host.ts';
import {
  type ScriptValue,
  toBuffer,
  toReply,
} from '../../src/redis/commands/scripts/script-values.ts';
import type { TestRedisServer } from './test-redis-server.ts';

/** A host without commands and without a time limit. */
export const PLAIN_HOST: ScriptHost = {
  memoryBytesMax: 256 * 1024 * 1024,
  call: (words) => words,
  isAllowed: () => true,
  log() {},
  onWork() {},
  seconds: () => 1,
};

/** Strings have one character for each byte. */
export interface TestScript {
  readonly source: string;
  readonly keys?: readonly string[];
  readonly args?: readonly string[];
  readonly randomState?: number;
}

const compiled = new CompiledScripts();

export function evaluate(script: TestScript, host = PLAIN_HOST): ScriptValue {
  const { source, keys = [], args = [], randomState = 0 } = script;
  const text = toBuffer(source);
  const sha = sha1Of(text);
  const program = compiled.compile({ sha, text, luaFrom: 0 }, host);
  if (typeof program !== 'string')
    return runProgram(program, { sha, keys, args, randomState }, host) as ScriptValue;
  return { kind: 'error', text: (syntaxErrorReply(program) as { text: string }).text };
}

export function toResp(value: ScriptValue): string {
  const writer = new RespWriter();
  writer.write(toReply(value));
  return writer.take().toString('latin1');
}

/** The sign that C prints for NaN depends on the processor, and we always print `-nan`. */
export function withoutNanSigns(reply: string): string {
  return reply.replace(/\$\d+\r\n(?=[^\r]*nan)/gi, '$$?\r\n').replace(/-(?=nan)/gi, '');
}

/** Describes each script whose replies differ. */
export async function findDifferences(
  redis: Pick<TestRedisServer, 'send'>,
  sources: readonly string[],
): Promise<string[]> {
  const differences: string[] = [];
  for (const source of sources) {
    const ours = toResp(evaluate({ source }));
    const theirs = (await redis.send(['EVAL', source, '0'].map(toBuffer))).toString('latin1');
    if (withoutNanSigns(ours) === withoutNanSigns(theirs)) continue;
    let from = 0;
    while (ours[from] === theirs[from]) from++;
    const excerpt = (reply: string) =>
      JSON.stringify(reply.slice(Math.max(0, from - 80), from + 120));
    differences.push(`${source}\n  ours:  ${excerpt(ours)}\n  redis: ${excerpt(theirs)}`);
  }
  return differences;
}
