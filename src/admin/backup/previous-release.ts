// Reads users and libraries from a node of release 967a4e78, which has no route for them, using
// Redis commands over HTTP. This makes a backup taken before an upgrade as complete as any other.

import { DEFAULT_USER, OPEN_USER, rulesOf } from '../../access/user.ts';
import type { Definitions } from '../../api/maintenance.ts';
import { KvorumError } from '../../base/errors.ts';
import { requestJson } from '../http-request.ts';
import { loginFrom, parseLogin } from '../login.ts';

const COMMANDS = [
  ['ACL', 'LIST'],
  ['FUNCTION', 'LIST', 'WITHCODE'],
];

/** The reply to a command, with all strings in base64. */
interface CommandReply<Result> {
  readonly result?: Result;
  readonly error?: string;
}

/**
 * Reads the users and libraries through Redis commands. Rejects with NOT_PERMITTED if the node
 * denies a command, and with the errors of the HTTP request.
 */
export async function readDefinitionsByCommands(
  node: URL,
  timeoutMs: number,
): Promise<Definitions> {
  const { user = DEFAULT_USER, password = 'none' } =
    parseLogin(node) ?? loginFrom(process.env) ?? {};
  const token = Buffer.from(`${user}:${password}`).toString('base64');
  const headers = { authorization: `Bearer ${token}`, 'upstash-encoding': 'base64' };
  const url = new URL('/redis/pipeline', node);
  const replies = await requestJson({ url, method: 'POST', timeoutMs, headers, body: COMMANDS });
  const [acl, functions] = replies as [CommandReply<string[]>, CommandReply<string[][]>];
  if (acl.result === undefined || functions.result === undefined) {
    const message = `cannot read the users and functions: ${acl.error ?? functions.error}`;
    const fix = 'Allow ACL LIST and FUNCTION LIST to this user, or update the node.';
    throw new KvorumError('NOT_PERMITTED', message, fix);
  }
  const users = acl.result.map((line) => {
    const [, name = '', ...rules] = decode(line).split(' ');
    return { name, rules: rules.join(' ') };
  });
  return {
    users: users.filter(({ name, rules }) => name !== DEFAULT_USER || rules !== rulesOf(OPEN_USER)),
    // The code is the last field of a library.
    libraries: functions.result.map((fields) => decode(fields.at(-1) ?? '')),
  };
}

function decode(base64: string): string {
  return Buffer.from(base64, 'base64').toString('latin1');
}
