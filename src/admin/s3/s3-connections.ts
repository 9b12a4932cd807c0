// The HTTP connections of the AWS SDK. The agents of Node.js apply HTTPS_PROXY, HTTP_PROXY and
// NO_PROXY. A loopback address usually means this machine, so it is tried without the proxy first.
// If nothing has ever listened there, it may mean the machine of the proxy, which is tried next.

import { Agent } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { NodeHttpHandler } from '@smithy/node-http-handler';
import { badOption } from '../../base/errors.ts';
import { errnoOf } from '../../host/disk/node-disk-file.ts';

type Handle = NodeHttpHandler['handle'];
type Response = Awaited<ReturnType<Handle>>['response'];

const LOOPBACK_HOSTS = 'localhost,.localhost,127.0.0.0-127.255.255.255,0.0.0.0,::1,[::1]';
/** As in Chromium, this entry of NO_PROXY sends loopback addresses through the proxy at once. */
const PROXY_LOOPBACK = '<-loopback>';

export class S3Connections extends NodeHttpHandler {
  /** Exempts only the hosts of NO_PROXY. Undefined if that would make no difference. */
  readonly #throughProxy: NodeHttpHandler | undefined;
  /** The servers that have answered a first attempt. If such a server refuses, it is restarting. */
  readonly #reachedServers = new Set<string>();

  /** Throws BAD_OPTION. */
  constructor(timeoutMs: number, ca: Buffer | undefined) {
    const proxies = { http_proxy: readProxy('HTTP_PROXY'), https_proxy: readProxy('HTTPS_PROXY') };
    const exempt = process.env.no_proxy || process.env.NO_PROXY || '';
    const isLoopbackDirect = !exempt.includes(PROXY_LOOPBACK);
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
    super(createOptions(isLoopbackDirect ? `${exempt},${LOOPBACK_HOSTS}` : exempt));
    const hasProxy = proxies.http_proxy !== undefined || proxies.https_proxy !== undefined;
    if (hasProxy && isLoopbackDirect)
      this.#throughProxy = new NodeHttpHandler(createOptions(exempt));
  }

  override async handle(...args: Parameters<Handle>): ReturnType<Handle> {
    const [{ hostname, port }] = args;
    const server = `${hostname}:${port}`;
    try {
      const result = await super.handle(...args);
      this.#reachedServers.add(server);
      return result;
    } catch (error) {
      if (errnoOf(error) !== 'ECONNREFUSED' || this.#reachedServers.has(server)) throw error;
      const result = await this.#throughProxy?.handle(...args).catch(() => undefined);
      if (result !== undefined && !isRefusalOfProxy(result.response)) return result;
      // The storage on this machine may be down, so the first error says more.
      result?.response.body.destroy();
      throw error;
    }
  }
}

function isRefusalOfProxy({ headers, statusCode }: Response): boolean {
  const isRefusal = statusCode === 403 || statusCode === 407 || statusCode >= 500;
  return isRefusal && headers['x-amz-request-id'] === undefined;
}

/** Node.js would ignore a proxy without a scheme, which the AWS command line accepts. */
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
