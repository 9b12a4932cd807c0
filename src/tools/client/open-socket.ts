// Opens a TCP or TLS connection to a node, and explains why if that fails.
//
// Either port of a node can carry both protocols, so that a single forwarded port is enough: the
// HTTP port switches to the Redis protocol after `CONNECT redis:0`, and the Redis port switches to
// HTTP after the command KV.HTTP.

import { Agent, type AgentOptions } from 'node:http';
import { connect as connectSocket, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { KvorumError, messageOf } from '../../base/errors.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { adviseOnTlsFault, tlsFault } from '../../base/tls-fault.ts';

export interface TlsTrust {
  /**
   * The CA certificates (PEM) that sign the nodes' certificates. Default: the CAs that Node.js
   * trusts.
   */
  readonly ca?: string | Uint8Array;
  /** A client certificate and its key (PEM), for a server that requires one. */
  readonly cert?: string | Uint8Array;
  readonly key?: string | Uint8Array;
}

export interface SocketOptions {
  readonly timeoutMs: number;
  /** TLS settings; undefined for a plaintext connection. */
  readonly tls?: TlsTrust | undefined;
  /** Destroys the socket when it is aborted. */
  readonly signal?: AbortSignal | undefined;
}

/** An HTTP server has refused to switch to the Redis protocol, as a reverse proxy does. */
export class TunnelRefusedError extends KvorumError {}

const CONNECT_REQUEST = 'CONNECT redis:0 HTTP/1.1\r\nHost: redis:0\r\n\r\n';
const SHOWN_CHARACTERS_MAX = 100;

/** Connects to a port. Rejects with UNREACHABLE, or with NO_ANSWER after the timeout. */
export async function openSocket(address: Address, options: SocketOptions): Promise<Socket> {
  const { host, port } = splitAddress(address);
  const { tls, signal } = options;
  if (signal?.aborted) throw unreachable(address, 'the client was closed');
  const socket = tls
    ? connectTls({ host, port, ...tlsOptionsFor(host, tls) })
    : connectSocket({ host, port });
  const destroy = () => socket.destroy();
  signal?.addEventListener('abort', destroy);
  socket.on('error', destroy).once('close', () => signal?.removeEventListener('abort', destroy));
  socket.setNoDelay(true);
  await nextEvent(socket, tls ? 'secureConnect' : 'connect', { ...options, address });
  return socket;
}

/** Connects to an HTTP port and switches it to the Redis protocol. Rejects like openSocket(). */
export async function openRedisTunnel(address: Address, options: SocketOptions): Promise<Socket> {
  const socket = await openSocket(address, options);
  socket.write(CONNECT_REQUEST);
  let response = '';
  while (!response.includes('\r\n\r\n') && /^H?T?T?P?$|^HTTP\/.{0,999}$/s.test(response)) {
    response += String(await nextEvent(socket, 'data', { ...options, address }));
  }
  if (response.startsWith('HTTP/1.1 200 ')) return socket;
  socket.destroy();
  const [head = '', body = ''] = response.split('\r\n\r\n');
  const isFromNode = body.startsWith('This port');
  const said = isFromNode ? body : head.split('\r\n', 1)[0];
  const shown = JSON.stringify(said?.trim().slice(0, SHOWN_CHARACTERS_MAX));
  const error = unreachable(
    address,
    `this HTTP server does not forward the Redis protocol: ${shown}`,
  );
  if (isFromNode || !head.startsWith('HTTP/')) throw error;
  const fix = 'Use the address of a node, or of a proxy that forwards TCP connections.';
  throw new TunnelRefusedError(error.code, error.message, fix);
}

/** Returns an HTTP agent whose sockets come from `connect`. */
export function createAgent(options: AgentOptions, connect: () => Promise<Socket>): Agent {
  const agent = new Agent(options);
  agent.createConnection = (_, onCreated) => {
    connect().then(
      (socket) => onCreated?.(null, socket),
      (error) => onCreated?.(error, undefined as never),
    );
    // An agent may pass its socket to the callback instead, which the types do not express.
    return undefined as never;
  };
  return agent;
}

/** Sends PING without credentials, and returns the first bytes of the response as text. */
export async function probePort(address: Address, options: SocketOptions): Promise<string> {
  const socket = await openSocket(address, options);
  socket.write('*1\r\n$4\r\nPING\r\n');
  const response = await nextEvent(socket, 'data', { ...options, address });
  socket.destroy();
  return String(response);
}

/** Waits for an event. Destroys the socket and rejects if it fails or the timeout passes first. */
function nextEvent(
  socket: Socket,
  event: 'connect' | 'secureConnect' | 'data',
  { address, timeoutMs }: { readonly address: Address; readonly timeoutMs: number },
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const succeed = (value: unknown) => {
      clearTimeout(timer);
      socket.off(event, succeed).off('error', onError).off('close', onClose);
      resolve(value);
    };
    const fail = (error: KvorumError) => {
      clearTimeout(timer);
      socket.destroy();
      reject(error);
    };
    const onError = (cause: Error) => fail(connectionError(address, cause));
    const onClose = () => fail(unreachable(address, 'it closed the connection'));
    const timer = setTimeout(() => fail(noAnswer(address, timeoutMs)), timeoutMs);
    socket.on(event, succeed).on('error', onError).on('close', onClose);
  });
}

function tlsOptionsFor(host: string, { ca, cert, key }: TlsTrust) {
  const own = { cert: cert && Buffer.from(cert), key: key && Buffer.from(key) };
  // An intermediate authority is trusted without its root.
  const trust = { ca: ca && Buffer.from(ca), allowPartialTrustChain: ca !== undefined };
  const servername = isIP(host) === 0 ? host : undefined;
  return { ...own, ...trust, servername };
}

export function connectionError(address: Address, cause: Error): KvorumError {
  const fault = tlsFault('code' in cause && cause.code);
  if (fault === undefined) return unreachable(address, messageOf(cause), cause);
  const fix = adviseOnTlsFault(fault, '--ca or tls.ca');
  return new KvorumError('UNREACHABLE', `cannot talk to ${address}: ${fault}`, fix, cause);
}

export function unreachable(address: Address, why: string, cause?: unknown): KvorumError {
  const fix = 'Check the address, and that the node is running.';
  return new KvorumError('UNREACHABLE', `cannot talk to ${address}: ${why}`, fix, cause);
}

export function noAnswer(address: Address, timeoutMs: number): KvorumError {
  const message = `${address} did not answer within ${timeoutMs} ms`;
  return new KvorumError('NO_ANSWER', message, 'Check whether the node is overloaded.');
}
