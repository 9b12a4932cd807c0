// Connections that stay open between the HTTP requests of a command. A backup sends a request for
// each megabyte, and a new connection for each, with its handshake and login, would burden the
// node.

import { Agent } from 'node:http';
import { parseLogin } from '../client/node-url.ts';
import { createAgent } from '../client/open-socket.ts';
import { loginFrom } from './login.ts';
import { openHttpTunnel, originOf, protocolOf, tlsFor } from './node-urls.ts';

/** An idle connection is closed after this time, long before the node would close it. */
const IDLE_MS = 5_000;
const AGENT_OPTIONS = { keepAlive: true, timeout: IDLE_MS };

/** An idle connection does not keep the process alive, so nothing needs to be closed. */
export class ReusedConnections {
  readonly #timeoutMs: number;
  readonly #agents = new Map<string, Agent>();

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /** Returns the agent for requests to the node at `url`. Rejects with BAD_OPTION. */
  async agentFor(url: URL): Promise<Agent> {
    const agent = this.#agents.get(originOf(url)) ?? (await this.#createAgent(url));
    this.#agents.set(originOf(url), agent);
    return agent;
  }

  async #createAgent(url: URL): Promise<Agent> {
    if (protocolOf(url) === 'redis') return this.#createTunnelAgent(url);
    if (url.protocol === 'http:') return new Agent(AGENT_OPTIONS);
    const { Agent: TlsAgent } = await import('node:https');
    const tls = await tlsFor(url);
    return new TlsAgent({ ...AGENT_OPTIONS, ...(tls as object) });
  }

  #createTunnelAgent(url: URL): Agent {
    const options = {
      timeoutMs: this.#timeoutMs,
      login: parseLogin(url) ?? loginFrom(process.env),
    };
    return createAgent(AGENT_OPTIONS, async () => {
      return (await openHttpTunnel(url, options)).setTimeout(IDLE_MS);
    });
  }
}
