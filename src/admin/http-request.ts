// Sends the HTTP requests of commands to a node, and turns failures into errors for the user.

import { type IncomingMessage, request } from 'node:http';
import { pipeline, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { ERROR_CODES, KvorumError, messageOf } from '../base/errors.ts';
import { tlsFault } from '../base/tls-fault.ts';
import { badOption } from '../config/bad-option.ts';
import { timeoutMsIn } from '../config/node-setting.ts';
import { type Login, loginFrom, loginIn, withoutLogin } from './login.ts';
import { NodeRefusal } from './node-refusal.ts';
import { HTTP_URL_EXAMPLE, withGuess } from './node-urls.ts';
import { authorities } from './trusted-certificates.ts';

export interface HttpFlags {
  readonly url: string;
  readonly timeout: string;
  readonly json?: boolean;
}

type Method = 'GET' | 'POST' | 'PATCH' | 'DELETE';

export interface NodeCall {
  readonly url: URL;
  readonly method: Method;
  /** Maximum time without any data from the node. */
  readonly timeoutMs: number;
  /** The request body. A stream is sent unchanged, and anything else as JSON. */
  readonly body?: unknown;
  /** An `authorization` header replaces the login. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The certificate authorities to trust for https://, instead of those from --ca. */
  readonly ca?: Buffer;
  /** Defaults to the credentials in the URL, then to those in the environment. */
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
    const fix = `Give --url or KVORUM_HTTP_URL one such as ${HTTP_URL_EXAMPLE}.`;
    throw badOption(`"${withoutLogin(url)}" is not the HTTP address of a node`, fix);
  }
  const { origin, pathname, search, hash } = new URL(url);
  if (`${pathname}${search}${hash}` !== '/') {
    throw badOption(`--url says more than where ${origin} is`, `Write ${origin}.`);
  }
  const timeoutMs = timeoutMsIn(flags.timeout);
  return await askNode({ url: new URL(path, url), method, timeoutMs, body }).catch((error) => {
    throw withGuess(error, url, process.env);
  });
}

/** Sends a request and parses the JSON response. Rejects as fetchJson() does. */
export async function askNode(call: NodeCall): Promise<unknown> {
  const answer = await openAnswer(call);
  try {
    return JSON.parse(await text(answer));
  } catch (error) {
    throw answerError(call, error);
  }
}

/**
 * Sends a request, and resolves with the answer, to be read as a stream. Rejects as fetchJson().
 * What breaks off the stream later becomes an error for people by answerError(). All requests of
 * the command line go through here.
 */
export async function openAnswer(call: NodeCall): Promise<IncomingMessage> {
  const answer = await answerHead(call).catch((error) => {
    throw answerError(call, error);
  });
  const { statusCode: status = 0 } = answer;
  if (status >= 200 && status < 300) return answer;
  const body = await text(answer).catch((error) => {
    throw answerError(call, error);
  });
  throw errorIn(call.url.origin, status, body);
}

async function answerHead(call: NodeCall): Promise<IncomingMessage> {
  const { method, timeoutMs, body } = call;
  const { user, password } = call.login ?? loginIn(call.url) ?? loginFrom(process.env) ?? {};
  const auth = password === undefined ? null : `${user}:${password}`;
  const url = new URL(call.url);
  url.username = url.password = '';
  const isEncrypted = url.protocol === 'https:';
  const send = isEncrypted ? (await import('node:https')).request : request;
  const ca = isEncrypted ? (call.ca ?? (await authorities())) : undefined;
  return new Promise((resolve, reject) => {
    let answer: IncomingMessage | undefined;
    const options = { method, timeout: timeoutMs, agent: false, auth, ca, headers: call.headers };
    const sent = send(url, options, (response) => {
      answer = response;
      resolve(response);
    });
    sent.on('error', reject);
    sent.on('timeout', () => (answer ?? sent).destroy(new Silence()));
    if (body instanceof Readable) pipeline(body, sent, (error) => error && reject(error));
    else sent.end(body === undefined ? undefined : JSON.stringify(body));
  });
}

/** Marks a socket timeout, which is reported as NO_ANSWER. */
class Silence extends Error {}

/**
 * Parses the error in a response body. A body without an error description did not come from a
 * node.
 */
function errorIn(url: string, status: number, body: string): KvorumError {
  const { code, message, fix } = problemIn(body);
  if (code === 'NO_SUCH_PATH') {
    const release = `${url} runs a release that cannot do this: ${message}`;
    return new NodeRefusal('BAD_OPTION', release, 'Update that node, or ask an updated one.');
  }
  if (message !== undefined && code === 'LOGIN_REFUSED') {
    const how =
      'Set KVORUM_USER and KVORUM_PASSWORD, or give --url http://user:password@host:port.';
    return new NodeRefusal(code, message, how);
  }
  if (message !== undefined && fix !== undefined) {
    const known = ERROR_CODES.find((each) => each === code);
    return new NodeRefusal(known ?? (status < 500 ? 'BAD_OPTION' : 'UNREACHABLE'), message, fix);
  }
  const what = `${url} answered ${status}: ${body.slice(0, 200)}`;
  return new KvorumError('UNREACHABLE', what, 'Check that this is the HTTP address of a node.');
}

function problemIn(body: string): Readonly<Record<string, string | undefined>> {
  try {
    return JSON.parse(body);
  } catch (error) {
    return { cause: messageOf(error) };
  }
}

/** Returns the error for a request or response stream that failed because of `cause`. */
export function answerError({ url, timeoutMs }: NodeCall, cause: unknown): KvorumError {
  if (cause instanceof Silence) {
    const message = `${url.origin} did not answer within ${timeoutMs} ms`;
    return new KvorumError('NO_ANSWER', message, 'See whether the node is overloaded.', cause);
  }
  const fault = tlsFault(cause instanceof Error && 'code' in cause && cause.code);
  const fix =
    fault === undefined
      ? 'Start a cluster with kvorum dev, or say where a node is: --url or KVORUM_HTTP_URL.'
      : 'Give the authority of the nodes with --ca, or see docs/operating/tls.md.';
  const message = `cannot talk to ${url.origin}: ${fault ?? messageOf(cause)}`;
  return new KvorumError('UNREACHABLE', message, fix, cause);
}
