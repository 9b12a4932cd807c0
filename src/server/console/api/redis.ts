// Runs Redis commands through the HTTP API. Words travel as base64 and replies as RESP2, so that
// any bytes stay intact.

import { isError, parseReplies, type Reply } from '../text/replies.ts';
import { base64Of, bytesOfText } from '../text/value-text.ts';
import { NodeError, requestCluster } from './node-api.ts';

export type Word = string | number | Uint8Array;
export type Command = readonly Word[];

interface CommandOptions {
  /** The name of the keyspace; by default database 0. */
  readonly keyspace?: string;
  /** Whether the commands change nothing, so that they may be repeated on another node. */
  readonly isRead?: boolean;
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

const HEADERS = { 'x-kvorum-encoding': 'base64', 'upstash-response-format': 'resp2' };

/** The name of database 0, which needs no SELECT: not every user may run that command. */
let firstKeyspace: string | undefined = 'default';

export function setFirstKeyspace(name: string | undefined): void {
  firstKeyspace = name;
}

/** Runs the commands in one session. The replies may be errors. */
export async function runPipeline(
  commands: readonly Command[],
  { keyspace = firstKeyspace, ...options }: CommandOptions = {},
): Promise<Reply[]> {
  const selection = keyspace === firstKeyspace ? [] : [['SELECT', String(keyspace)]];
  const encode = (word: Word) => {
    return base64Of(word instanceof Uint8Array ? word : bytesOfText(String(word)));
  };
  const body = JSON.stringify([...selection, ...commands].map((words) => words.map(encode)));
  const request = { ...options, method: 'POST', headers: HEADERS, body };
  const response = await requestCluster('/redis/pipeline', request);
  const replies = parseReplies(new Uint8Array(await response.arrayBuffer()));
  // After a failed SELECT the node refuses all commands on keys.
  throwFirstError(replies.splice(0, selection.length));
  return replies;
}

/** Like runPipeline(), but rejects with the first error. */
export async function runCommands(
  commands: readonly Command[],
  options?: CommandOptions,
): Promise<Reply[]> {
  const replies = await runPipeline(commands, options);
  throwFirstError(replies);
  return replies;
}

export async function runCommand(command: Command, options?: CommandOptions): Promise<Reply> {
  return (await runCommands([command], options))[0] ?? null;
}

/** Runs the commands as one transaction, unless there is only one. */
export async function runAtomically(
  commands: readonly Command[],
  options: CommandOptions,
): Promise<Reply[]> {
  if (commands.length === 1) return runCommands(commands, options);
  const replies = await runCommands([['MULTI'], ...commands, ['EXEC']], options);
  const results = replies.at(-1) as Reply[];
  throwFirstError(results);
  return results;
}

function throwFirstError(replies: readonly Reply[]): void {
  const failure = replies.find(isError);
  if (failure !== undefined) throw new NodeError(400, failure.error.replace(/^ERR /, ''), '');
}
