// Resolves --url. Every command accepts the Redis or the HTTP address of a node, with or without a
// scheme, and reaches the protocol that it needs through that one port (client/open-socket.ts). So
// a single forwarded port is enough, and no command guesses at a port that may belong to another
// cluster.
//
// A user may lack the permission to switch the Redis port to HTTP. The command then uses the HTTP
// port that the node advertises, unless the given port is forwarded.

import type { Socket } from 'node:net';
import { hasCode, KvorumError, messageOf } from '../../base/errors.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { type Login, parseDestination, parseLogin } from '../client/node-url.ts';
import { probePort, type TlsTrust } from '../client/open-socket.ts';
import { ReplyError } from '../client/reply-parser.ts';
import { isLoginError, loginRefused, RespConnection } from '../client/resp-connection.ts';
import { HTTP_OFFSET } from '../config/member-list.ts';
import { readClusterUuid, requireCluster } from './cluster-check.ts';
import { loginFrom } from './login.ts';
import { loadClientCertificate, loadTrustedAuthorities } from './trusted-certificates.ts';

type Environment = Readonly<Record<string, string | undefined>>;
export type Protocol = 'redis' | 'http';

const LOCAL_URLS = { redis: 'redis://127.0.0.1:7001', http: 'http://127.0.0.1:8001' };

/** Returns the default of --url for a command that speaks this protocol. */
export function defaultUrl(protocol: Protocol, environment: Environment): string {
  const { KVORUM_URL: redis, KVORUM_HTTP_URL: http } = environment;
  const given = protocol === 'redis' ? (redis ?? http) : (http ?? redis);
  return given ?? findOwnTlsUrl(environment) ?? LOCAL_URLS[protocol];
}

/**
 * Returns the URL of the node whose variables configure TLS in this environment, as in a container
 * or its preStop hook. The URL has the advertised name, for which the certificate is valid.
 */
function findOwnTlsUrl(environment: Environment): string | undefined {
  const { KVORUM_TLS_CERT, KVORUM_TLS, KVORUM_HTTP, KVORUM_CLUSTER, KVORUM_NODE_ID } = environment;
  if (!KVORUM_TLS_CERT || KVORUM_TLS?.toLowerCase() === 'off') return undefined;
  const own = KVORUM_CLUSTER?.split(',').find((each) =>
    each.trim().startsWith(`${KVORUM_NODE_ID}=`),
  );
  const [, listed] = /=(.+):\d+/.exec(own ?? '') ?? [];
  const [, port = '8001'] = /:(\d+)$/.exec(KVORUM_HTTP ?? '') ?? [];
  return `https://${listed ?? environment.KVORUM_ADVERTISE ?? 'localhost'}:${port}`;
}

export function protocolOf(url: URL): Protocol {
  return url.protocol.startsWith('redis') ? 'redis' : 'http';
}

export function isEncrypted({ protocol }: URL): boolean {
  return protocol === 'rediss:' || protocol === 'https:';
}

/** Returns the scheme, host and port of a URL. Unlike `url.origin`, it also works for redis://. */
export function originOf({ protocol, host }: URL): string {
  return `${protocol}//${host}`;
}

export function addressOf(url: URL): Address {
  return parseDestination([originOf(url)], undefined).addresses[0] as Address;
}

/** Returns the TLS settings for a URL, or undefined for plaintext. Rejects with BAD_OPTION. */
export async function tlsFor(url: URL): Promise<TlsTrust | undefined> {
  if (!isEncrypted(url)) return undefined;
  return { ca: await loadTrustedAuthorities(), ...(await loadClientCertificate()) };
}

/** Returns the URL with another protocol, and optionally another address. The rest is kept. */
export function withProtocol(url: URL, protocol: Protocol, address: string = addressOf(url)): URL {
  const login = url.username + url.password === '' ? '' : `${url.username}:${url.password}@`;
  return new URL(`${protocol}${isEncrypted(url) ? 's' : ''}://${login}${address}${url.pathname}`);
}

/**
 * Parses --url. If it has no scheme, the port is asked whether it speaks HTTP and requires TLS.
 * Rejects with BAD_OPTION, UNREACHABLE or NO_ANSWER.
 */
export async function parseNodeUrl(text: string, timeoutMs: number): Promise<URL> {
  // Unlike the client, the command line accepts a user without a password.
  const checked = text.replace(/^([a-z]+:\/\/)?[^:@/]+:?@/i, '$1');
  const [address] = parseDestination([checked], undefined).addresses;
  if (text.includes('://')) return new URL(text);
  const response = await probePort(address as Address, { timeoutMs });
  const protocol = response.startsWith('HTTP/') ? 'http' : 'redis';
  return new URL(`${protocol}${response.includes('port speaks TLS') ? 's' : ''}://${text}`);
}

export interface TunnelOptions {
  readonly timeoutMs: number;
  readonly login?: Login | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Connects to a Redis port and switches it to HTTP. Rejects with NOT_PERMITTED if the node cannot
 * or may not switch, or with LOGIN_REFUSED, UNREACHABLE or NO_ANSWER.
 */
export async function openHttpTunnel(url: URL, options: TunnelOptions): Promise<Socket> {
  const connection = await openRedis(url, options);
  const reply = await connection.send('KV.HTTP');
  if (!(reply instanceof ReplyError)) return connection.detach();
  await connection.close();
  if (isLoginError(reply)) throw loginRefused(reply);
  const isRefused = reply.word === 'NOPERM' || reply.text.includes('unknown command');
  const why = `${originOf(url)} does not forward HTTP: ${reply.text}`;
  const fix = 'Give the HTTP address of a node with --url or KVORUM_HTTP_URL.';
  throw new KvorumError(isRefused ? 'NOT_PERMITTED' : 'UNREACHABLE', why, fix);
}

/**
 * Returns the URL for HTTP requests to the node at a Redis URL: that URL itself if the node can
 * switch protocols, and otherwise the URL of its HTTP port.
 */
export async function findHttpFromRedis(url: URL, timeoutMs: number): Promise<URL> {
  try {
    (await openHttpTunnel(url, { timeoutMs })).destroy();
    return url;
  } catch (error) {
    // The HTTP port has room for operators. Only TLS proves that it leads to the same node.
    if (isEncrypted(url) && messageOf(error).includes('max number of clients')) {
      const { port } = splitAddress(addressOf(url));
      return withProtocol(url, 'http', `${url.hostname}:${port + HTTP_OFFSET}`);
    }
    if (!hasCode(error, 'NOT_PERMITTED')) throw error;
    const connection = await openRedis(url, { timeoutMs });
    const info = await connection.send('INFO', 'server', 'kvorum').finally(() => {
      return connection.close();
    });
    const { port } = splitAddress(addressOf(url));
    if (info instanceof ReplyError) {
      // For KVORUM_URL alone, the HTTP port has always been assumed to be at the default offset.
      if (process.env.KVORUM_URL !== url.href) throw error;
      return verifiedHttpUrl(url, port + HTTP_OFFSET, timeoutMs);
    }
    const [, redisPort] = /^tcp_port:(\d+)/m.exec(String(info)) ?? [];
    const [, httpPort] = /^http_address:.*:(\d+)/m.exec(String(info)) ?? [];
    if (Number(redisPort) !== port || httpPort === undefined) throw error;
    return verifiedHttpUrl(url, Number(httpPort), timeoutMs);
  }
}

/** Returns the URL of another port of the same host, if that port leads to the same cluster. */
async function verifiedHttpUrl(redis: URL, port: number, timeoutMs: number): Promise<URL> {
  const http = withProtocol(redis, 'http', `${redis.hostname}:${port}`);
  const options = { timeoutMs, tls: await tlsFor(redis) };
  await requireCluster(addressOf(http), await readClusterUuid(addressOf(redis), options), options);
  return http;
}

async function openRedis(url: URL, options: TunnelOptions): Promise<RespConnection> {
  const { login = parseLogin(url) ?? loginFrom(process.env) } = options;
  return RespConnection.open(addressOf(url), { ...options, login, tls: await tlsFor(url) });
}
