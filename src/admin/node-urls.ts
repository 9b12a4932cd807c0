// Default node URLs for commands run without --url: KVORUM_URL for Redis-protocol commands,
// KVORUM_HTTP_URL for HTTP commands. If only one variable is set, all commands use that node, and
// its other port is derived with the default offset. With a different offset both variables must be
// set.

import { hasCode, KvorumError } from '../base/errors.ts';
import { HTTP_OFFSET } from '../config/member-list.ts';

type Environment = Readonly<Record<string, string | undefined>>;

export const HTTP_URL_EXAMPLE = 'http://127.0.0.1:8001';

export function redisUrl({ KVORUM_URL: own, KVORUM_HTTP_URL: other }: Environment): string {
  return own ?? (other && deriveUrl(other, 'redis', -HTTP_OFFSET)) ?? 'redis://127.0.0.1:7001';
}

export function httpUrl({ KVORUM_HTTP_URL: own, KVORUM_URL: other }: Environment): string {
  return own ?? (other && deriveUrl(other, 'http', HTTP_OFFSET)) ?? HTTP_URL_EXAMPLE;
}

/**
 * Returns the error of a command, with added advice if `url` was derived from the other URL
 * variable.
 */
export function explainDerivedUrl(error: unknown, url: string, environment: Environment): unknown {
  const { KVORUM_URL: redis, KVORUM_HTTP_URL: http } = environment;
  const isOne = (redis === undefined) !== (http === undefined);
  const guess = redis === undefined ? redisUrl(environment) : httpUrl(environment);
  const isGuess = isOne && url === guess && url !== (redis ?? http);
  if (!isGuess || !hasCode(error, 'UNREACHABLE')) return error;
  const [setVariable, missingVariable] =
    redis === undefined ? ['KVORUM_HTTP_URL', 'KVORUM_URL'] : ['KVORUM_URL', 'KVORUM_HTTP_URL'];
  const fix =
    `The port was derived from the port in ${setVariable}: if it is wrong, set ` +
    `${missingVariable} too.`;
  return new KvorumError('UNREACHABLE', error.message, fix, error.cause);
}

/**
 * Derives the node's URL for the other protocol by offsetting the port. Returns `text` unchanged if
 * it is invalid or has no port, so that the command reports the problem.
 */
function deriveUrl(text: string, scheme: 'redis' | 'http', portOffset: number): string {
  const whole = text.includes('://') ? text : `redis://${text}`;
  const url = URL.canParse(whole) ? new URL(whole) : undefined;
  if (url === undefined || url.port === '') return text;
  const { hostname, password, port, protocol, username } = url;
  const login = password === '' ? '' : `${username}:${password}@`;
  const isEncrypted = protocol === 'rediss:' || protocol === 'https:';
  return `${scheme}${isEncrypted ? 's' : ''}://${login}${hostname}:${Number(port) + portOffset}`;
}
