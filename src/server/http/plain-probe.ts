// Answers `HEAD /readyz` without TLS on a port that requires TLS. Every proxy checks every node
// each second, and a handshake costs more than the check itself. The response has only the
// status, which anybody may read with TLS too.

import type { ProcessView } from '../reports/process-view.ts';
import { readinessOf } from '../reports/readiness.ts';

const REQUEST_START = 'HEAD /readyz HTTP/1.';

/** Returns the response, or undefined if the bytes are another request. */
export function answerPlainProbe(view: ProcessView, request: Buffer): string | undefined {
  if (request.toString('latin1', 0, REQUEST_START.length) !== REQUEST_START) return undefined;
  const status = readinessOf(view).isReady ? '200 OK' : '503 Service Unavailable';
  return `HTTP/1.1 ${status}\r\nConnection: close\r\n\r\n`;
}
