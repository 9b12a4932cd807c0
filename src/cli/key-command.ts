// Code shared by `kvorum get`, `put` and `del`: connection options, sending a command to a node,
// and translating its error replies.

import { type Command, Option } from 'commander';
import { loginFrom, withoutLogin } from '../admin/login.ts';
import { NodeRefusal } from '../admin/node-refusal.ts';
import { redisUrl, withGuess } from '../admin/node-urls.ts';
import { addCaOption, authorities } from '../admin/trusted-certificates.ts';
import { ERROR_CODES, type ErrorCode, KvorumError } from '../base/errors.ts';
import { type Address, asAddress } from '../base/ids.ts';
import { destinationOf } from '../client/node-url.ts';
import { ReplyError, type RespValue } from '../client/reply-parser.ts';
import { isLoginError, loginRefused, RespConnection } from '../client/resp-connection.ts';
import { badOption } from '../config/bad-option.ts';
import { timeoutMsIn } from '../config/node-setting.ts';
import { LEVEL_NAMES } from '../node/store.ts';

export interface KeyFlags {
  readonly url: string;
  readonly timeout: string;
  readonly keyspace?: string;
  readonly json?: boolean;
}

const REDIRECTS_MAX = 3;

export function addKeyOptions(command: Command, timeout = '5s'): Command {
  const url = redisUrl(process.env);
  const option = new Option('--url <url>', 'any node of the cluster, /keyspace after it');
  return addCaOption(command)
    .addOption(option.default(url, JSON.stringify(withoutLogin(url))))
    .option('--keyspace <name>', 'its name or number (default)')
    .option('--timeout <duration>', 'how long to wait for an answer', timeout)
    .option('--json', 'print JSON');
}

/** Creates the `--r` or `--w` option, which sets the consistency level of one request. */
export function levelOption(flag: '--r' | '--w', what: string): Option {
  const option = new Option(`${flag} <level>`, `${what}: a number, or a level`);
  option.argChoices = [...LEVEL_NAMES]; // choices() would reject numbers
  return option;
}

/**
 * Returns the addresses and connection settings for the cluster at --url. Rejects with BAD_OPTION.
 */
export async function destinationIn(flags: KeyFlags) {
  if (/^https?:/.test(flags.url)) {
    const why = `"${withoutLogin(flags.url)}" is an HTTP address, not that of Redis clients`;
    throw badOption(why, 'Give --url or KVORUM_URL one such as redis://127.0.0.1:7001.');
  }
  const { isEncrypted, ...found } = destinationOf([flags.url], flags.keyspace);
  const { addresses, keyspace, login = loginFrom(process.env) } = found;
  const tls = isEncrypted ? { ca: await authorities() } : undefined;
  return { addresses, keyspace, login, tls, timeoutMs: timeoutMsIn(flags.timeout) };
}

/**
 * Sends a command and follows redirections. Rejects with UNREACHABLE, NO_ANSWER, or the node's
 * error reply.
 */
export async function sendCommand(
  flags: KeyFlags,
  words: readonly (string | Buffer | number)[],
  protocol: 2 | 3 = 2,
): Promise<RespValue> {
  const { addresses, keyspace, login, tls, timeoutMs } = await destinationIn(flags);
  let [address] = addresses as [Address];
  for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
    const options = { timeoutMs, protocol, login, tls };
    const connection = await RespConnection.open(address, options).catch((error) => {
      throw withGuess(error, flags.url, process.env);
    });
    const reply = await sendIn(keyspace, connection, words).finally(() => connection.close());
    if (!(reply instanceof ReplyError)) return reply;
    if (reply.word !== 'MOVED') throw errorIn(reply);
    address = asAddress(reply.text.split(' ')[2] ?? '');
  }
  const why = `the nodes sent this command from one to the other ${REDIRECTS_MAX} times`;
  throw new KvorumError('UNREACHABLE', why, 'See whether kvorum status is the same on all nodes.');
}

/** Like `sendCommand`, but uses RESP3, because KV.GET, KV.PUT and KV.DEL reply with maps. */
export function sendKvCommand(
  flags: KeyFlags,
  words: readonly (string | Buffer | number)[],
): Promise<RespValue> {
  return sendCommand(flags, words, 3);
}

/**
 * Selects the keyspace and sends the command. Returns the error reply if the keyspace does not
 * exist.
 */
async function sendIn(
  keyspace: string | undefined,
  connection: RespConnection,
  words: readonly (string | Buffer | number)[],
): Promise<RespValue> {
  const selected = keyspace === undefined ? 'OK' : await connection.send('SELECT', keyspace);
  return selected instanceof ReplyError ? selected : connection.send(...words);
}

/**
 * Converts an error reply to a `KvorumError`. Kvorum's error replies end with their code: `…
 * [NOT_ENOUGH_REPLICAS]`.
 */
function errorIn(reply: ReplyError): KvorumError {
  if (isLoginError(reply)) return loginRefused(reply);
  const [, text = reply.text, bracketed = ''] =
    /^(.*?)(?: \[([A-Z_]+)\])?$/s.exec(reply.text) ?? [];
  const code = ERROR_CODES.find((each) => each === bracketed) ?? codeOfWord(reply.word);
  return new NodeRefusal(code, text, FIXES[code] ?? 'Correct the command.');
}

function codeOfWord(word: string): ErrorCode {
  if (word === 'NOPERM') return 'NOT_PERMITTED';
  return word === 'LOADING' || word === 'CLUSTERDOWN' ? 'NOT_ENOUGH_REPLICAS' : 'BAD_OPTION';
}

const FIXES: Partial<Record<ErrorCode, string>> = {
  NOT_PERMITTED: 'Ask who administers the cluster for the right (ACL SETUSER).',
  NOT_ENOUGH_REPLICAS: 'See kvorum status for the nodes that are down, and try again.',
  NO_ANSWER: 'See kvorum status for the nodes that are down, and try again.',
  INDETERMINATE: 'Read the key back before you write it again.',
};
