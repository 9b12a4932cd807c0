// The Connect page: copyable snippets that connect a client to this cluster.

import { isLoggedIn } from '../api/node-api.ts';
import { useCluster } from '../shell/contexts.ts';
import { CopyText, card, notice, page } from '../ui/components.ts';
import { a, type Child, div, use } from '../ui/tags.ts';

function formatArray(items: readonly string[]): string {
  return `[\n${items.map((item) => `  ${item},\n`).join('')}]`;
}

export function ConnectPage(): Child {
  const members = useCluster()
    .members.filter(({ isAlive }) => isAlive)
    .slice(0, 3);
  const pairs = members.map(({ clientAddress }) => {
    const colon = clientAddress.lastIndexOf(':');
    return [
      clientAddress.slice(0, colon).replace(/^\[|\]$/g, ''),
      clientAddress.slice(colon + 1),
    ] as const;
  });
  const [[host, port] = ['127.0.0.1', '7001']] = pairs;
  const isSecure = location.protocol === 'https:';
  const hasUser = isLoggedIn();
  const scheme = isSecure ? 'rediss' : 'redis';
  const credentials = hasUser ? 'USER:PASSWORD@' : '';
  const urls = members.map(({ clientAddress }) => `'${scheme}://${credentials}${clientAddress}'`);
  const nodes = pairs.map(([each, at]) => `{ host: '${each}', port: ${at} }`);
  const [first] = urls;
  const ioredis = [
    hasUser ? [`username: 'USER'`, `password: 'PASSWORD'`] : [],
    isSecure ? 'tls: {}' : [],
  ].flat();
  const redisOptions = ioredis.length === 0 ? '' : `, { redisOptions: { ${ioredis.join(', ')} } }`;
  const python = [
    [`host='${host}'`, `port=${port}`],
    hasUser ? [`username='USER'`, `password='PASSWORD'`] : [],
    isSecure ? 'ssl=True' : [],
  ].flat();
  const cli = `${hasUser ? ' --user USER --askpass' : ''}${isSecure ? ' --tls' : ''}`;
  const curl = hasUser ? '-u USER ' : '';
  const snippets: Readonly<Record<string, readonly string[]>> = {
    'Node.js: ioredis': [
      `import { Cluster } from 'ioredis';`,
      `const redis = new Cluster(${formatArray(nodes)}${redisOptions});`,
      `await redis.set('greeting', 'hello');`,
    ],
    'Node.js: node-redis': [
      `import { createClient } from 'redis';`,
      `const redis = await createClient({ url: ${first} }).connect();`,
      `await redis.set('greeting', 'hello');`,
    ],
    'TypeScript: kvorum/client': [
      `import { connect } from 'kvorum/client';`,
      `const store = await connect({ nodes: ${formatArray(urls)} });`,
      `await store.put('greeting', 'hello');`,
    ],
    'Python: redis-py': [
      'from redis.cluster import RedisCluster',
      `r = RedisCluster(${python.join(', ')})`,
      `r.set('greeting', 'hello')`,
    ],
    'Shell: redis-cli': [`redis-cli -h ${host} -p ${port}${cli} set greeting hello`],
    'Shell: curl': [
      `curl ${curl}-X PUT ${location.origin}/v1/keyspaces/default/keys/greeting -d hello`,
    ],
  };
  const advice = 'Configure several addresses, so that a client can start when a node is down.';
  const cards = Object.entries(snippets).map(([name, lines]) =>
    card(name, use(CopyText, { text: lines.join('\n') })),
  );
  return page(
    {
      title: 'Connect',
      note: `Any Redis client can connect to any node. ${advice}`,
      actions: a({ href: '/v1/docs' }, 'HTTP API reference'),
    },
    isSecure &&
      notice(
        'info',
        'If your own certificate authority signs the certificates, clients also need its CA file.',
      ),
    div({ class: 'grid' }, cards),
  );
}
