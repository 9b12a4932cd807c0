// The HTTP connections of the AWS SDK. The agents of Node.js apply HTTPS_PROXY, HTTP_PROXY and
// NO_PROXY. A loopback address usually means this machine, so it is tried without the proxy first.
// If that connection is refused, the address may mean the machine of the proxy, which is tried
// next. The route that has worked is kept.

import { Agent } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { NodeHttpHandler } from '@smithy/node-http-handler';
import { badOption, messageOf } from '../../../base/errors.ts';
import { errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import { NOT_TLS, tlsFault } from '../../../base/tls-fault.ts';

type Handle = NodeHttpHandler['handle'];
type Response = Awaited<ReturnType<Handle>>['response'];

const LOOPBACK_HOSTS = 'localhost,.localhost,127.0.0.0-127.255.255.255,0.0.0.0,::1,[::1]';
/** As in Chromium, this entry of NO_PROXY sends loopback addresses through the proxy at once. */
const PROXY_LOOPBACK = '<-loopback>';
const DOMAIN = /^([\w-]+\.)*[a-z][\w-]*$/i;
const REFUSED = 'ECONNREFUSED';

export class S3Connections extends NodeHttpHandler {
  /**
   * The handler that sends even loopback addresses through the proxy, unless NO_PROXY lists them.
   * It is undefined if it would act like the first attempt.
   */
  readonly #throughProxy: NodeHttpHandler | undefined;
  /** The route on which each server has answered. A later refusal there means a restart. */
  readonly #routes = new Map<string, 'first' | 'proxy'>();

  /** Throws BAD_OPTION. */
  constructor(timeoutMs: number, ca: Buffer | undefined) {
    const proxies = { http_proxy: readProxy('HTTP_PROXY'), https_proxy: readProxy('HTTPS_PROXY') };
    const exempt = readExemptHosts();
    const isLoopbackExempt = !exempt.includes(PROXY_LOOPBACK);
    const createOptions = (noProxy: string) => {
      const proxyEnv = { ...proxies, no_proxy: noProxy };
      const options = { keepAlive: true, timeout: timeoutMs, proxyEnv };
      return {
        httpAgent: new Agent(options),
        httpsAgent: new TlsAgent({ ...options, ca }),
        connectionTimeout: timeoutMs,
        socketTimeout: timeoutMs,
      };
    };
    super(createOptions(isLoopbackExempt ? `${exempt},${LOOPBACK_HOSTS}` : exempt));
    const hasProxy = proxies.http_proxy !== undefined || proxies.https_proxy !== undefined;
    if (hasProxy && isLoopbackExempt)
      this.#throughProxy = new NodeHttpHandler(createOptions(exempt));
  }

  override async handle(...args: Parameters<Handle>): ReturnType<Handle> {
    const [{ hostname, port }] = args;
    const server = `${hostname}:${port}`;
    const throughProxy = this.#throughProxy;
    if (throughProxy === undefined || this.#routes.get(server) === 'first') {
      return await super.handle(...args);
    }
    if (this.#routes.get(server) === 'proxy') return await throughProxy.handle(...args);
    try {
      const result = await super.handle(...args);
      if (!this.#routes.has(server)) this.#routes.set(server, 'first');
      return result;
    } catch (error) {
      if (errnoOf(error) !== REFUSED || this.#routes.get(server) === 'first') throw error;
      const result = await tryProxy(throughProxy, args);
      if (!this.#routes.has(server)) this.#routes.set(server, 'proxy');
      return result;
    }
  }
}

/**
 * Sends a request through the proxy. Unless the storage itself answers, it rejects like a refused
 * connection, because a local storage server may still be starting.
 */
async function tryProxy(handler: NodeHttpHandler, args: Parameters<Handle>): ReturnType<Handle> {
  let why: string;
  try {
    const result = await handler.handle(...args);
    if (isFromStorage(result.response)) return result;
    result.response.body.destroy();
    why = `status ${result.response.statusCode}`;
  } catch (error) {
    if (describeTlsFailure(error) !== undefined) throw error;
    why = messageOf(error);
  }
  throw Object.assign(new Error(`${REFUSED}, and with the proxy settings: ${why}`), {
    code: REFUSED,
  });
}

/** Whether a response is the storage's, and not a proxy's own error, login page or redirect. */
function isFromStorage({ headers, statusCode }: Response): boolean {
  if ('x-amz-request-id' in headers || 'x-amzn-requestid' in headers) return true;
  const type = headers['content-type'] ?? '';
  return (
    !type.includes('html') && (statusCode < 300 || (statusCode === 404 && type.includes('xml')))
  );
}

export function describeTlsFailure(error: unknown): string | undefined {
  const code = errnoOf(error);
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') return 'its certificate is for another host name';
  if (code === 'EPROTO') return NOT_TLS;
  return tlsFault(code);
}

/** Reads NO_PROXY. As in curl, a domain includes its subdomains, for which Node.js needs a dot. */
function readExemptHosts(): string {
  const entries = (process.env.no_proxy || process.env.NO_PROXY || '').split(/[\s,]+/);
  return entries.flatMap((entry) => (DOMAIN.test(entry) ? [entry, `.${entry}`] : entry)).join();
}

/** Reads the URL of a proxy. It adds a missing scheme, without which Node.js ignores the proxy. */
function readProxy(variable: string): string | undefined {
  const value = process.env[variable.toLowerCase()] || process.env[variable];
  if (!value) return undefined;
  const url = URL.parse(value.includes('://') ? value : `http://${value}`);
  if (url !== null && /^https?:$/.test(url.protocol)) return url.href;
  throw badOption(
    `${variable} is not an HTTP or HTTPS URL`,
    'Write http://HOST:PORT, or unset it.',
  );
}
