// Sends the HTTP requests of commands to a node, and turns failures into errors for the user.

import { type IncomingMessage, request } from 'node:http';
import { pipeline, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { ERROR_CODES, KvorumError, messageOf } from '../base/errors.ts';
import { tlsFault } from '../base/tls-fault.ts';
import { badOption } from '../config/bad-option.ts';
import { parseTimeoutMs } from '../config/node-setting.ts';
import { type Login, loginFrom, parseLogin, withoutLogin } from './login.ts';
import { NodeError } from './node-refusal.ts';
import { explainDerivedUrl, HTTP_URL_EXAMPLE } from './node-urls.ts';
import { loadTrustedAuthorities } from './trusted-certificates.ts';

export interface HttpFlags {
  readonly url: string;
  readonly timeout: string;
  readonly json?: boolean;
}

type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';

export interface NodeRequest {
  readonly url: URL;
  readonly method: Method;
  /** Maximum time without any data from the node. */
  readonly timeoutMs: number;
  /** The request body. A stream is sent unchanged, and anything else as JSON. */
  readonly body?: unknown;
  /** Additional request headers. An `authorization` header replaces the login. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The certificate authorities to trust for https://, instead of those from --ca. */
  readonly ca?: Buffer;
  /**
   * The login credentials. They default to the credentials in the URL, then to those in the
   * environment.
   */
  readonly login?: Login | undefined;
}

/**
 * Sends a GET. Rejects with UNREACHABLE, NO_ANSWER, BAD_OPTION, or the error that the node returns.
 */
export function fetchJson(flags: HttpFlags, path: string): Promise<unknown> {
  return sendJson(flags, 'GET', path);
}

/** Builds the query string from the parameters that are set; it is empty if none is set. */
export function queryOf(parameters: Record<string, string | boolean | undefined>): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined && value !== false) query.set(name, String(value));
  }
  return query.size === 0 ? '' : `?${query}`;
}

/** Sends a POST. Rejects as fetchJson() does. */
export function postJson(flags: HttpFlags, path: string): Promise<unknown> {
  return sendJson(flags, 'POST', path);
}

/** Sends a DELETE. Rejects as fetchJson() does. */
export function deleteJson(flags: HttpFlags, path: string): Promise<unknown> {
  return sendJson(flags, 'DELETE', path);
}

/** Sends a request with an optional JSON body. Rejects as fetchJson() does. */
export async function sendJson(
  flags: HttpFlags,
  method: Method,
  path: string,
  body?: unknown,
): Promise<unknown> {
  const { url } = flags;
  if (!/^https?:\/\/[^/]/.test(url) || !URL.canParse(url)) {
    const fix = `Set --url or KVORUM_HTTP_URL to a URL like ${HTTP_URL_EXAMPLE}.`;
    throw badOption(`"${withoutLogin(url)}" is not the HTTP address of a node`, fix);
  }
  const { origin, pathname, search, hash } = new URL(url);
  if (`${pathname}${search}${hash}` !== '/') {
    throw badOption(`--url has a path, query or fragment after ${origin}`, `Write ${origin}.`);
  }
  const timeoutMs = parseTimeoutMs(flags.timeout);
  return await requestJson({ url: new URL(path, url), method, timeoutMs, body }).catch((error) => {
    throw explainDerivedUrl(error, url, process.env);
  });
}

/** Sends a request and parses the JSON response. Rejects as fetchJson() does. */
export async function requestJson(call: NodeRequest): Promise<unknown> {
  const response = await openResponse(call);
  try {
    return JSON.parse(await text(response));
  } catch (error) {
    throw toRequestError(call, error);
  }
}

/**
 * Sends a request and resolves with the response stream. Rejects as fetchJson() does. Pass later
 * stream errors to toRequestError(). All HTTP requests of the command line use this function.
 */
export async function openResponse(call: NodeRequest): Promise<IncomingMessage> {
  const response = await sendRequest(call).catch((error) => {
    throw toRequestError(call, error);
  });
  const { statusCode: status = 0 } = response;
  if (status >= 200 && status < 300) return response;
  const body = await text(response).catch((error) => {
    throw toRequestError(call, error);
  });
  throw parseErrorResponse(call.url.origin, status, body);
}

async function sendRequest(call: NodeRequest): Promise<IncomingMessage> {
  const { method, timeoutMs, body } = call;
  const { user, password } = call.login ?? parseLogin(call.url) ?? loginFrom(process.env) ?? {};
  const auth = password === undefined ? null : `${user}:${password}`;
  const url = new URL(call.url);
  url.username = url.password = '';
  const isEncrypted = url.protocol === 'https:';
  const send = isEncrypted ? (await import('node:https')).request : request;
  const ca = isEncrypted ? (call.ca ?? (await loadTrustedAuthorities())) : undefined;
  return new Promise((resolve, reject) => {
    let answer: IncomingMessage | undefined;
    const options = { method, timeout: timeoutMs, agent: false, auth, ca, headers: call.headers };
    const sent = send(url, options, (response) => {
      answer = response;
      resolve(response);
    });
    sent.on('error', reject);
    sent.on('timeout', () => (answer ?? sent).destroy(new SocketTimeout()));
    if (body instanceof Readable) pipeline(body, sent, (error) => error && reject(error));
    else sent.end(body === undefined ? undefined : JSON.stringify(body));
  });
}

/** Marks a socket timeout, which is reported as NO_ANSWER. */
class SocketTimeout extends Error {}

/**
 * Parses the error in a response body. A body without an error description did not come from a
 * node.
 */
function parseErrorResponse(url: string, status: number, body: string): KvorumError {
  const { code, message, fix } = parseProblem(body);
  if (code === 'NO_SUCH_PATH') {
    const release = `${url} runs a release that cannot do this: ${message}`;
    return new NodeError(
      'BAD_OPTION',
      release,
      'Upgrade that node, or use a node that is upgraded.',
    );
  }
  if (message !== undefined && code === 'LOGIN_REFUSED') {
    const how =
      'Set KVORUM_USER and KVORUM_PASSWORD, or give --url http://user:password@host:port.';
    return new NodeError(code, message, how);
  }
  if (message !== undefined && fix !== undefined) {
    const known = ERROR_CODES.find((each) => each === code);
    return new NodeError(known ?? (status < 500 ? 'BAD_OPTION' : 'UNREACHABLE'), message, fix);
  }
  const what = `${url} answered ${status}: ${body.slice(0, 200)}`;
  return new KvorumError('UNREACHABLE', what, 'Check that this is the HTTP address of a node.');
}

function parseProblem(body: string): Readonly<Record<string, string | undefined>> {
  try {
    return JSON.parse(body);
  } catch (error) {
    return { cause: messageOf(error) };
  }
}

/** Returns the error for a request or response stream that failed because of `cause`. */
export function toRequestError({ url, timeoutMs }: NodeRequest, cause: unknown): KvorumError {
  if (cause instanceof SocketTimeout) {
    const message = `${url.origin} did not answer within ${timeoutMs} ms`;
    return new KvorumError('NO_ANSWER', message, 'Check whether the node is overloaded.', cause);
  }
  const fault = tlsFault(cause instanceof Error && 'code' in cause && cause.code);
  const fix =
    fault === undefined
      ? 'Start a cluster with kvorum dev, or give the address of a node with --url or ' +
        'KVORUM_HTTP_URL.'
      : 'Give the certificate authority of the nodes with --ca, or see docs/operating/tls.md.';
  const message = `cannot talk to ${url.origin}: ${fault ?? messageOf(cause)}`;
  return new KvorumError('UNREACHABLE', message, fix, cause);
}
