# redis-py as a Sentinel client, for test/clients/sentinel.long.test.ts. For each line of its input,
# it writes a key and prints the port of its master and the value that a replica returns.
#
#   redis-py-sentinel.py NAME PASSWORD PORT...

import sys
import time

from redis.exceptions import ConnectionError
from redis.sentinel import Sentinel

name, password, *ports = sys.argv[1:]
addresses = [("127.0.0.1", int(port)) for port in ports]
sentinel = Sentinel(addresses, min_other_sentinels=2, sentinel_kwargs={"password": password})
master = sentinel.master_for(name, password=password)
replica = sentinel.slave_for(name, password=password, decode_responses=True)

for line in sys.stdin:
    while True:
        try:
            master.set("redis-py", line.strip())
            print(master.info("server")["tcp_port"], replica.get("redis-py"), flush=True)
            break
        except ConnectionError:
            # As with Redis, redis-py leaves the retry during a failover to the application.
            time.sleep(0.1)
