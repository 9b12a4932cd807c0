// The Python program with which tests connect redis-py to a cluster.

import { fileURLToPath } from 'node:url';

export const PYTHON_CLIENT = fileURLToPath(new URL('./redis-py-client.py', import.meta.url));
