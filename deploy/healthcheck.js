// The HEALTHCHECK of the image: exits with 0 if the node in this container is ready. It tries TLS
// first and then plaintext, because the node may get its TLS settings from a file or from flags.
// The certificate is not verified: the request stays in the container and carries no secret.

import { get as getPlain } from 'node:http';
import { get as getEncrypted } from 'node:https';

// Both wildcards accept IPv4, and a container without IPv6 has no address ::1.
const address = (process.env.KVORUM_HTTP ?? '[::]:8001').replace(
  /^(0\.0\.0\.0|\[::\])/,
  '127.0.0.1',
);

function requestReadiness(get, scheme) {
  return new Promise((resolve, reject) => {
    const options = { rejectUnauthorized: false, agent: false, headers: { host: 'localhost' } };
    get(`${scheme}://${address}/readyz`, options, resolve).on('error', reject);
  });
}

const response = await requestReadiness(getEncrypted, 'https').catch(() => {
  return requestReadiness(getPlain, 'http');
});
// `docker inspect` shows the output, which includes the reason why a node is not ready.
response.pipe(process.stdout);
process.exitCode = response.statusCode === 200 ? 0 : 1;
