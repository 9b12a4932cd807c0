// Where commands find a node without --url: by KVORUM_URL if they speak the Redis protocol, by
// KVORUM_HTTP_URL if they use HTTP. Who has set only one of the two means that node for all
// commands. Its other port has the usual distance, or the other variable must be set too.

import { hasCode, KvorumError } from '../base/errors.ts';
import { HTTP_OFFSET } from '../config/member-list.ts';

type Environment = Readonly<Record<string, string | undefined>>;

export const HTTP_URL_EXAMPLE = 'http://127.0.0.1:8001';

export function redisUrl({ KVORUM_URL: own, KVORUM_HTTP_URL: other }: Environment): string {
  return own ?? (other && besideOf(other, 'redis', -HTTP_OFFSET)) ?? 'redis://127.0.0.1:7001';
}

export function httpUrl({ KVORUM_HTTP_URL: own, KVORUM_URL: other }: Environment): string {
  return own ?? (other && besideOf(other, 'http', HTTP_OFFSET)) ?? HTTP_URL_EXAMPLE;
}

/** The error of a command, with its remedy if `url` follows from the other variable. */
export function withGuess(error: unknown, url: string, environment: Environment): unknown {
  const { KVORUM_URL: redis, KVORUM_HTTP_URL: http } = environment;
  const isOne = (redis === undefined) !== (http === undefined);
  const guess = redis === undefined ? redisUrl(environment) : httpUrl(environment);
  const isGuess = isOne && url === guess && url !== (redis ?? http);
  if (!isGuess || !hasCode(error, 'UNREACHABLE')) return error;
  const [given, lacking] =
    redis === undefined ? ['KVORUM_HTTP_URL', 'KVORUM_URL'] : ['KVORUM_URL', 'KVORUM_HTTP_URL'];
  const fix = `Its port follows from that in ${given}: if it is another one, set ${lacking} too.`;
  return new KvorumError('UNREACHABLE', error.message, fix, error.cause);
}

/** The URL itself if it does not tell: then the command says what is wrong with it. */
function besideOf(text: string, scheme: 'redis' | 'http', distance: number): string {
  const whole = text.includes('://') ? text : `redis://${text}`;
  const url = URL.canParse(whole) ? new URL(whole) : undefined;
  if (url === undefined || url.port === '') return text;
  const { hostname, password, port, protocol, username } = url;
  const login = password === '' ? '' : `${username}:${password}@`;
  const isEncrypted = protocol === 'rediss:' || protocol === 'https:';
  return `${scheme}${isEncrypted ? 's' : ''}://${login}${hostname}:${Number(port) + distance}`;
}
