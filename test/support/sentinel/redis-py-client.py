# redis-py as a Sentinel client. sentinel-clients.ts describes its argument, input and output.

import json
import sys

from redis.exceptions import RedisError
from redis.sentinel import Sentinel

setup = json.loads(sys.argv[1])
options = {"socket_timeout": 3} if setup["hasTimeouts"] else {}
sentinel = Sentinel([("127.0.0.1", port) for port in setup["ports"]], **options)
master = sentinel.master_for(setup["name"], password=setup["password"])
replica = sentinel.slave_for(setup["name"], password=setup["password"], decode_responses=True)

for line in sys.stdin:
    key, value = line.split()
    try:
        master.set(key, value)
        port = master.client_info()["laddr"].split(":")[-1]
        print(port, replica.get(key), flush=True)
    except RedisError as error:
        print("error", repr(error), flush=True)
