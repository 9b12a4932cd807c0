# The cluster client of redis-py, as pipelining-clients.ts runs it:
#
#   redis-py-writer.py NAME primaries|replicas PORT…
#
# Each line of input is a pipeline in JSON. Each line of output lists the errors of a pipeline.

import json
import sys

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import ResponseError

name, reads, *ports = sys.argv[1:]


def connect():
    return RedisCluster(
        startup_nodes=[ClusterNode("127.0.0.1", int(port)) for port in ports],
        client_name=name,
        read_from_replicas=reads == "replicas",
    )


client = connect()
for line in sys.stdin:
    pipeline = client.pipeline()
    for words in json.loads(line):
        pipeline.execute_command(*words)
    try:
        pipeline.execute()
        print("[]", flush=True)
    except Exception as error:
        print(json.dumps([repr(error)]), flush=True)
        # A pipeline of 4.3 does not read the map again when a node refuses its connection.
        if not isinstance(error, ResponseError):
            client = connect()
