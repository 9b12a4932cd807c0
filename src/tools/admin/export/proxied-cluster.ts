// A cluster behind a reverse proxy that forwards only HTTP. The few commands with which an export
// describes its source go through the route /redis/pipeline.

import { text } from 'node:stream/consumers';
import type { ClusterOptions, ClusterRequest } from '../../client/cluster.ts';
import { failureOf } from '../../client/failure.ts';
import { HttpTunnel } from '../../client/http-tunnel.ts';
import { ReplyError, type RespValue } from '../../client/reply-parser.ts';

interface JsonReply {
  readonly result?: RespValue;
  readonly error?: string;
}

export class ProxiedCluster {
  readonly options: ClusterOptions;
  readonly #tunnel: HttpTunnel;

  constructor(options: ClusterOptions) {
    this.options = options;
    this.#tunnel = new HttpTunnel(this);
  }

  /** Like Cluster.send(), but the words and the reply are text, and nothing is retried. */
  async send({ words }: ClusterRequest): Promise<RespValue> {
    const { keyspace } = this.options;
    const selection = keyspace === '0' ? [] : [['SELECT', keyspace]];
    const body = [...selection, words.map(String)];
    const response = this.#tunnel.send({
      method: 'POST',
      path: '/redis/pipeline',
      body,
      waitMs: 0,
    });
    const replies: JsonReply[] = JSON.parse(await text(response));
    for (const { error } of replies) {
      if (error !== undefined) throw failureOf(new ReplyError(error)).error;
    }
    return replies.at(-1)?.result ?? null;
  }

  async close(): Promise<void> {
    this.#tunnel.disconnect();
  }
}
