# Uses the JSON calls of redis-py against the port in the first argument. A failed assertion ends the
# program with an error.

import sys

import redis

client = redis.Redis(port=int(sys.argv[1]), decode_responses=True)
documents = client.json()
key = "python:document"
order = {"id": 2**63 - 1, "price": 1.0, "name": "Käse", "tags": ["a"], "paid": False}

assert documents.set(key, "$", order)
assert documents.set(key, "$", order, nx=True) is None
assert list(documents.get(key).items()) == list(order.items())
assert type(documents.get(key, "price")) is float
assert documents.mget([key, "python:none"], "$.name") == [["Käse"], None]
assert documents.type(key, "$.id") == ["integer"]
assert documents.numincrby(key, "$.price", 0.5) == [1.5]
assert documents.strappend(key, "!", "$.name") == [6]
assert documents.strlen(key, "name") == 6
assert documents.toggle(key, "paid") is True
assert documents.arrappend(key, "$.tags", "c", {"d": None}) == [3]
assert documents.arrinsert(key, "tags", 1, "b") == 4
assert documents.arrindex(key, "tags", "c") == 2
assert documents.arrpop(key, "tags") == {"d": None}
assert documents.arrtrim(key, "tags", 0, 1) == 2
assert documents.arrlen(key, "$.tags") == [2]
assert documents.objkeys(key) == list(order)
assert documents.objlen(key) == 5
assert documents.resp(key, "tags") == ["[", "a", "b"]
assert documents.debug("MEMORY", key) > 0
assert documents.clear(key, "$.tags") == 1

pipeline = documents.pipeline()
pipeline.set(key, "$.name", "Tee").get(key, "$.name").delete(key)
assert pipeline.execute() == [True, ["Tee"], 1]
assert documents.get(key) is None
