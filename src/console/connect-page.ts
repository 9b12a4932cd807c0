// The Connect page: copyable snippets that connect a client to this cluster.

import { type ComponentChild, h } from 'preact';
import { CopyText, panel } from './components.ts';
import { isLoggedIn, originOf, type Status } from './node-api.ts';

export function ConnectPage({ status }: { readonly status: Status }): ComponentChild {
  const members = status.members.filter(({ isAlive }) => isAlive);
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
  const http = members[0] === undefined ? location.origin : originOf(members[0]);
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
      `const redis = new Cluster([${nodes.join(', ')}]${redisOptions});`,
      `await redis.set('greeting', 'hello');`,
    ],
    'Node.js: node-redis': [
      `import { createClient } from 'redis';`,
      `const redis = await createClient({ url: ${first} }).connect();`,
      `await redis.set('greeting', 'hello');`,
    ],
    'TypeScript, with siblings and sessions': [
      `import { connect } from 'kvorum/client';`,
      `const store = await connect({ nodes: [${urls.join(', ')}] });`,
      `await store.put('greeting', 'hello');`,
    ],
    'Python: redis-py': [
      'from redis.cluster import RedisCluster',
      `r = RedisCluster(${python.join(', ')})`,
      `r.set('greeting', 'hello')`,
    ],
    'Shell: redis-cli': [`redis-cli -h ${host} -p ${port}${cli} set greeting hello`],
    'Shell: curl': [`curl ${curl}-X PUT ${http}/v1/keyspaces/default/keys/greeting -d hello`],
  };
  const advice = 'Configure several addresses, so that the client can start when a node is down.';
  return h(
    'div',
    { class: 'page' },
    h('h1', null, 'Connect'),
    h('p', null, `Any Redis client can connect to any node. ${advice}`),
    isSecure &&
      h(
        'p',
        null,
        'If your own certificate authority signs the certificates, clients also need its CA ' +
          'file. docs/operating/tls.md shows how to configure each client.',
      ),
    Object.entries(snippets).map(([name, lines]) =>
      panel(name, h(CopyText, { text: lines.join('\n') })),
    ),
    h('p', null, h('a', { href: '/v1/docs' }, 'HTTP API reference')),
  );
}
