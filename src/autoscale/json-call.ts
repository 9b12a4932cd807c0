// Sends one JSON request over HTTP for a machine provider. The token and certificates are read for
// each request, because they are rotated while the node runs.

import { readFile } from 'node:fs/promises';
import { request as httpRequest, type RequestOptions } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { messageOf } from '../base/errors.ts';
import { scalingFailed } from './machine-driver.ts';

const CALL_MS_MAX = 10_000;
const ANSWER_BYTES_MAX = 1024 * 1024;

export interface JsonCall {
  readonly method: 'GET' | 'POST' | 'PATCH';
  readonly url: URL;
  readonly body?: unknown;
  readonly contentType?: string;
  /** A file with the token for `Authorization: Bearer`. */
  readonly tokenFile?: string | undefined;
  /** A file with CA certificates that are trusted instead of the default ones. */
  readonly caFile?: string | undefined;
  readonly signal: AbortSignal;
  readonly timeoutMs?: number | undefined;
}

export interface JsonAnswer {
  readonly status: number;
  readonly text: string;
}

/**
 * Resolves with the response, whatever its status. Rejects with SCALING_FAILED if there is no
 * response.
 */
export async function callJson(call: JsonCall): Promise<JsonAnswer> {
  const { url, timeoutMs = CALL_MS_MAX } = call;
  const [token, ca] = await Promise.all([textOf(call.tokenFile), textOf(call.caFile)]);
  const late = AbortSignal.timeout(timeoutMs);
  const options = {
    method: call.method,
    headers: {
      accept: 'application/json',
      ...(call.body !== undefined && { 'content-type': call.contentType ?? 'application/json' }),
      ...(token !== undefined && { authorization: `Bearer ${token.trim()}` }),
    },
    agent: false,
    signal: AbortSignal.any([call.signal, late]),
    ...(ca !== undefined && { ca }),
  };
  try {
    return await answerTo(url, options, call.body);
  } catch (error) {
    // Errors name only the origin, because the path of a webhook may contain a secret.
    if (late.aborted) {
      const message = `${url.origin} did not answer within ${timeoutMs} ms`;
      throw scalingFailed(
        message,
        'See whether it is overloaded, or a firewall is between.',
        error,
      );
    }
    const fix = 'Check the address, the network and the certificates (scale-ca-file).';
    throw scalingFailed(`cannot talk to ${url.origin}: ${messageOf(error)}`, fix, error);
  }
}

function answerTo(url: URL, options: RequestOptions, body: unknown): Promise<JsonAnswer> {
  const request = url.protocol === 'https:' ? httpsRequest : httpRequest;
  return new Promise((resolve, reject) => {
    const sent = request(url, options, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (part: string) => {
        text += part;
        if (text.length > ANSWER_BYTES_MAX) sent.destroy(new Error('the answer is too long'));
      });
      response.on('error', reject);
      response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
    });
    sent.on('error', reject);
    sent.end(body === undefined ? undefined : JSON.stringify(body));
  });
}

async function textOf(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined;
  try {
    return await readFile(path, 'utf8');
  } catch (error) {
    const fix = 'Give the right path with scale-token-file or scale-ca-file.';
    throw scalingFailed(`cannot read ${path}: ${messageOf(error)}`, fix, error);
  }
}
