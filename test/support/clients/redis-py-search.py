# The JSON and search calls of redis-py, as search-clients.long.test.ts runs them:
#
#   redis-py-search.py WRITER_PORT READER_PORT   exits with a message if an answer is wrong

import struct
import sys

import redis
from redis.commands.search import reducers
from redis.commands.search.aggregation import AggregateRequest, Desc
from redis.commands.search.field import NumericField, TagField, TextField, VectorField
from redis.commands.search.query import NumericFilter, Query

try:
    from redis.commands.search.index_definition import IndexDefinition, IndexType
except ImportError:  # The module has this name before redis-py 6.
    from redis.commands.search.indexDefinition import IndexDefinition, IndexType


def check(what, found, expected):
    if found != expected:
        sys.exit(f"{what}: {found!r:.500}, not {expected!r:.500}")


writer, reader = (redis.Redis(host="127.0.0.1", port=int(port)) for port in sys.argv[1:3])
space = {"TYPE": "FLOAT32", "DIM": 2, "DISTANCE_METRIC": "L2"}
writer.ft("py").create_index(
    [
        TextField("$.name", as_name="name", weight=2.0),
        TagField("$.tags[*]", as_name="tags"),
        NumericField("$.price", as_name="price", sortable=True),
        VectorField("$.at", "HNSW", space, as_name="at"),
    ],
    definition=IndexDefinition(prefix=["py:"], index_type=IndexType.JSON),
)
writer.json().set("py:1", "$", {"name": "Red shoes", "tags": ["sale"], "price": 30, "at": [0, 0]})
writer.json().set("py:2", "$", {"name": "Blue shoe", "tags": [], "price": 50, "at": [3, 4]})
check("numincrby", writer.json().numincrby("py:2", "$.price", 5), [55])
check("arrappend", writer.json().arrappend("py:2", "$.tags", "new"), [1])
check("get", reader.json().get("py:2", "$.tags"), [["new"]])

index = reader.ft("py")


def find(query, **options):
    return [document.id for document in index.search(query, **options).docs]


check("sorted", find(Query("shoe").sort_by("price", asc=False)), ["py:2", "py:1"])
check("tag", find(Query("@tags:{new}").no_content()), ["py:2"])
check("filter", find(Query("*").add_filter(NumericFilter("price", 0, 40))), ["py:1"])
check("score", index.search(Query("red").with_scores()).docs[0].score > 0, True)
nearest = Query("*=>[KNN 1 @at $v AS far]").return_fields("far", "name").sort_by("far").dialect(2)
[found] = index.search(nearest, query_params={"v": struct.pack("<2f", 3, 3)}).docs
check("nearest", (found.id, found.far, found.name), ("py:2", "1", "Blue shoe"))
facets = AggregateRequest("shoe").group_by("@tags", reducers.sum("@price").alias("sum"))
rows = index.aggregate(facets.sort_by(Desc("@sum"))).rows
check("facets", rows, [[b"tags", b"new", b"sum", b"55"], [b"tags", b"sale", b"sum", b"30"]])
check("tagvals", sorted(index.tagvals("tags")), [b"new", b"sale"])
batch = writer.ft("py").aggregate(AggregateRequest("*").load("@name").cursor(count=1))
rows = list(batch.rows)
while batch.cursor.cid != 0:
    batch = index.aggregate(batch.cursor)
    rows += batch.rows
check("cursor", rows, [[b"name", b"Red shoes"], [b"name", b"Blue shoe"]])
check("info", int(index.info()["num_docs"]), 2)
writer.ft("py").dropindex(delete_documents=True)
check("dropped", reader.exists("py:1", "py:2"), 0)
