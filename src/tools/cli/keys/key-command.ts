// Code shared by `kvorum get`, `put` and `del`: connection options, sending a command to a node,
// and translating its error replies.

import { type Command, Option } from 'commander';
import {
  type CollectionType,
  isCollectionType,
  typeOfRedisName,
} from '../../../base/data-types.ts';
import { ERROR_CODES, type ErrorCode, KvorumError } from '../../../base/errors.ts';
import { type Address, asAddress } from '../../../base/ids.ts';
import { LEVEL_NAMES } from '../../../dynamo/protocol/consistency-level.ts';
import { readClusterUuid, requireCluster } from '../../admin/cluster-check.ts';
import { type HttpFlags, resolveRedisUrl } from '../../admin/http-request.ts';
import { loginFrom } from '../../admin/login.ts';
import { NodeError } from '../../admin/node-refusal.ts';
import { tlsFor } from '../../admin/node-urls.ts';
import type { Word } from '../../client/executor.ts';
import { parseDestination } from '../../client/node-url.ts';
import { ReplyError, type RespValue } from '../../client/reply-parser.ts';
import { isLoginError, loginRefused, RespConnection } from '../../client/resp-connection.ts';
import { parseTimeoutMs } from '../../config/node-setting.ts';
import { addUrlOption } from '../terminal/http-options.ts';

export interface KeyFlags extends HttpFlags {
  readonly keyspace?: string;
}

const REDIRECTS_MAX = 3;

const OTHER_TYPES: Readonly<Record<CollectionType, readonly [value: string, read: string]>> = {
  hash: ['a hash', 'HGETALL KEY'],
  set: ['a set', 'SMEMBERS KEY'],
  zset: ['a sorted set', 'ZRANGE KEY 0 -1 WITHSCORES'],
  list: ['a list', 'LRANGE KEY 0 -1'],
  stream: ['a stream', 'XRANGE KEY - +'],
  json: ['a JSON document', 'JSON.GET KEY'],
};

export function addKeyOptions(command: Command, timeout = '5s'): Command {
  return addUrlOption(command, 'redis')
    .option('--keyspace <name>', 'keyspace name or number (default)')
    .option('--timeout <duration>', 'how long to wait for a reply', timeout)
    .option('--json', 'print JSON');
}

/** Creates the `--r` or `--w` option, which sets the consistency level of one request. */
export function levelOption(flag: '--r' | '--w', what: string): Option {
  const option = new Option(`${flag} <level>`, `${what}: a number, or a level`);
  // Set argChoices directly, because choices() would reject numeric levels.
  option.argChoices = [...LEVEL_NAMES];
  return option;
}

/**
 * Returns the addresses and connection settings for the cluster at --url. Rejects with BAD_OPTION.
 */
export async function resolveDestination(flags: KeyFlags) {
  return await describeDestination(await resolveRedisUrl(flags), flags);
}

/** Like resolveDestination(), for a URL that need not accept the Redis protocol. */
export async function describeDestination(url: URL, flags: KeyFlags) {
  const found = parseDestination([url.href], flags.keyspace);
  const { addresses: nodes, keyspace, login = loginFrom(process.env) } = found;
  const tls = await tlsFor(url);
  return { nodes, keyspace, login, tls, timeoutMs: parseTimeoutMs(flags.timeout) };
}

/**
 * Sends a command and follows redirections. Rejects with UNREACHABLE, NO_ANSWER, or the node's
 * error reply.
 */
export async function sendCommand(flags: KeyFlags, words: readonly Word[]): Promise<RespValue> {
  // KV.GET, KV.PUT and KV.DEL reply with maps, which need RESP3.
  const protocol: 2 | 3 = String(words[0]).startsWith('KV.') ? 3 : 2;
  const { nodes, keyspace, login, tls, timeoutMs } = await resolveDestination(flags);
  let [address] = nodes as [Address];
  for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
    const options = { timeoutMs, protocol, login, tls, mayBeHttp: true };
    const connection = await RespConnection.open(address, options);
    const reply = await sendInKeyspace(keyspace, connection, words).finally(() =>
      connection.close(),
    );
    if (!(reply instanceof ReplyError)) return reply;
    if (reply.word === 'WRONGTYPE') throw await explainWrongType(flags, words[1] as Word);
    if (reply.word !== 'MOVED') throw parseErrorReply(reply);
    const clusterUuid = await readClusterUuid(address, options);
    address = asAddress(reply.text.split(' ')[2] ?? '');
    await requireCluster(address, clusterUuid, options);
  }
  const why = `the command was redirected between nodes ${REDIRECTS_MAX} times`;
  throw new KvorumError('UNREACHABLE', why, 'Check that kvorum status is the same on all nodes.');
}

/** Names the type of a key that is no string, if the user may ask for it. */
async function explainWrongType(flags: KeyFlags, key: Word): Promise<KvorumError> {
  const reply = await sendCommand(flags, ['TYPE', key]).catch(() => undefined);
  const type = typeOfRedisName(String(reply));
  const [value, read] = isCollectionType(type) ? OTHER_TYPES[type] : ['another type', 'TYPE KEY'];
  const message = `WRONGTYPE the key holds ${value}, and this command is for strings`;
  return new NodeError('BAD_OPTION', message, `Use a Redis client, as in: redis-cli ${read}`);
}

/**
 * Selects the keyspace and sends the command. Returns the error reply if the keyspace does not
 * exist.
 */
async function sendInKeyspace(
  keyspace: string | undefined,
  connection: RespConnection,
  words: readonly Word[],
): Promise<RespValue> {
  const selected = keyspace === undefined ? 'OK' : await connection.send('SELECT', keyspace);
  return selected instanceof ReplyError ? selected : connection.send(...words);
}

/**
 * Converts an error reply to a `KvorumError`. Kvorum's error replies end with their code: `…
 * [NOT_ENOUGH_REPLICAS]`.
 */
function parseErrorReply(reply: ReplyError): KvorumError {
  if (isLoginError(reply)) return loginRefused(reply);
  const [, text = reply.text, bracketed = ''] =
    /^(.*?)(?: \[([A-Z_]+)\])?$/s.exec(reply.text) ?? [];
  const code = ERROR_CODES.find((each) => each === bracketed) ?? codeOfWord(reply.word);
  // The node appends its advice as sentences in parentheses: see formatErrorWithFix().
  const [, message = text, fix] = /^(.*?) \(([A-Z][a-z]+ .*\.)\)$/s.exec(text) ?? [];
  return new NodeError(code, message, fix ?? FIXES[code] ?? 'Correct the command.');
}

function codeOfWord(word: string): ErrorCode {
  if (word === 'NOPERM') return 'NOT_PERMITTED';
  return word === 'LOADING' || word === 'CLUSTERDOWN' ? 'NOT_ENOUGH_REPLICAS' : 'BAD_OPTION';
}

const FIXES: Partial<Record<ErrorCode, string>> = {
  NOT_PERMITTED: 'Ask the cluster administrator for the permission (ACL SETUSER).',
  NOT_ENOUGH_REPLICAS: 'See kvorum status for the nodes that are down, and try again.',
  NO_ANSWER: 'See kvorum status for the nodes that are down, and try again.',
  INDETERMINATE: 'Read the key back before you write it again.',
};
