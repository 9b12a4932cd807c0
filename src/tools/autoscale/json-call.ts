// Sends one JSON request over HTTP for a machine provider. The token and certificates are read for
// each request, because they are rotated while the node runs.

import { request as httpRequest, type RequestOptions } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { messageOf } from '../../base/errors.ts';
import { loadInputFile } from '../../base/host/input-files.ts';
import { scalingFailed } from './machine-driver.ts';

const CALL_MS_MAX = 10_000;
const RESPONSE_BYTES_MAX = 1024 * 1024;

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

export interface JsonResponse {
  readonly status: number;
  readonly text: string;
}

/**
 * Resolves with the response, whatever its status. Rejects with SCALING_FAILED if there is no
 * response.
 */
export async function callJson(call: JsonCall): Promise<JsonResponse> {
  const { url, timeoutMs = CALL_MS_MAX } = call;
  const [token, ca] = await Promise.all([
    readOptionalFile(call.tokenFile),
    readOptionalFile(call.caFile),
  ]);
  const timeout = AbortSignal.timeout(timeoutMs);
  const options = {
    method: call.method,
    headers: {
      accept: 'application/json',
      ...(call.body !== undefined && { 'content-type': call.contentType ?? 'application/json' }),
      ...(token !== undefined && { authorization: `Bearer ${token.trim()}` }),
    },
    agent: false,
    signal: AbortSignal.any([call.signal, timeout]),
    ...(ca !== undefined && { ca }),
  };
  try {
    return await sendRequest(url, options, call.body);
  } catch (error) {
    // Errors name only the origin, because the path of a webhook may contain a secret.
    if (timeout.aborted) {
      const message = `${url.origin} did not answer within ${timeoutMs} ms`;
      throw scalingFailed(
        message,
        'Check whether it is overloaded or blocked by a firewall.',
        error,
      );
    }
    const fix = 'Check the address, the network and the certificates (scale-ca-file).';
    throw scalingFailed(`cannot talk to ${url.origin}: ${messageOf(error)}`, fix, error);
  }
}

function sendRequest(url: URL, options: RequestOptions, body: unknown): Promise<JsonResponse> {
  const request = url.protocol === 'https:' ? httpsRequest : httpRequest;
  return new Promise((resolve, reject) => {
    const sent = request(url, options, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (part: string) => {
        text += part;
        if (text.length > RESPONSE_BYTES_MAX) sent.destroy(new Error('the response is too large'));
      });
      response.on('error', reject);
      response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
    });
    sent.on('error', reject);
    sent.end(body === undefined ? undefined : JSON.stringify(body));
  });
}

async function readOptionalFile(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined;
  try {
    return (await loadInputFile(path)).toString();
  } catch (error) {
    const fix = 'Check the path in scale-token-file or scale-ca-file.';
    throw scalingFailed(`cannot read ${path}: ${messageOf(error)}`, fix, error);
  }
}
