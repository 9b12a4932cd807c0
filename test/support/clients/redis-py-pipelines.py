# Clients that write a whole pipeline before they read. Each scenario sends more than the buffers of
# the kernel hold. Usage: redis-py-pipelines.py SCENARIO PORT HTTP_PORT [CA_FILE]

import socket
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor

import redis

SCENARIO = sys.argv[1]
PORT = int(sys.argv[2])
HTTP_PORT = int(sys.argv[3])
CA_FILE = sys.argv[4] if len(sys.argv) > 4 else None
TIMEOUT_SECONDS = 120
VALUE = b"v" * 10_000
ECHOES = [("ECHO", b"%d" % number + VALUE) for number in range(5_000)]

client = redis.Redis(
    "127.0.0.1", PORT, socket_timeout=TIMEOUT_SECONDS, ssl=bool(CA_FILE), ssl_ca_certs=CA_FILE
)


def send(commands):
    connection = client.connection_pool.make_connection()
    connection.send_packed_command(connection.pack_commands(commands))
    return connection


def expect_echoes(connection):
    for _, text in ECHOES:
        assert connection.read_response() == text


def open_socket(port):
    plain = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
    if CA_FILE is None:
        return plain
    context = ssl.create_default_context(cafile=CA_FILE)
    return context.wrap_socket(plain, server_hostname="localhost")


def encode(commands):
    return b"".join(redis.Connection().pack_commands(commands))


def reads_and_writes():
    client.set("original", VALUE)
    pipeline = client.pipeline(transaction=False)
    for number in range(2_000):
        pipeline.get("original").set(f"copy:{number}", VALUE)
    assert pipeline.execute() == [VALUE, True] * 2_000


def many_reads():
    key = "k" * 100
    client.set(key, VALUE[:1_000])
    pipeline = client.pipeline(transaction=False)
    for _ in range(100_000):
        pipeline.get(key)
    assert pipeline.execute() == [VALUE[:1_000]] * 100_000


def transaction():
    writes = [("SET", f"queued:{number}", VALUE) for number in range(200)]
    connection = send([*ECHOES, ("MULTI",), *writes, ("EXEC",)])
    expect_echoes(connection)
    replies = [connection.read_response() for _ in range(202)]
    assert replies[-1] == [b"OK"] * 200


def behind_blocking_command():
    connection = send([("BLPOP", "jobs", 0), *ECHOES])
    client.rpush("jobs", "first")
    assert connection.read_response() == [b"jobs", b"first"]
    expect_echoes(connection)


def behind_pause():
    client.execute_command("CLIENT", "PAUSE", 600_000, "WRITE")
    try:
        connection = send([("SET", "paused", 1), *ECHOES])
    finally:
        client.execute_command("CLIENT", "UNPAUSE")
    assert connection.read_response() == b"OK"
    expect_echoes(connection)


def subscriber():
    connection = send([("SUBSCRIBE", "news"), *[("PING", text) for _, text in ECHOES]])
    assert client.publish("news", "hello") == 1
    replies = [connection.read_response() for _ in range(len(ECHOES) + 2)]
    replies.remove([b"message", b"news", b"hello"])
    assert replies[1:] == [[b"pong", text] for _, text in ECHOES]


def half_closed():
    raw = open_socket(PORT)
    raw.sendall(encode(ECHOES))
    raw.shutdown(socket.SHUT_WR)
    assert raw.makefile("rb").read().count(VALUE) == len(ECHOES)


def http():
    body = VALUE * 20
    client.set("page", body)
    start = b" /v1/keyspaces/default/keys/%s HTTP/1.1\r\nHost: localhost\r\n"
    get = b"GET" + start % b"page"
    put = b"PUT" + start % b"copy" + b"Content-Length: %d\r\n\r\n" % len(body) + body
    raw = open_socket(HTTP_PORT)
    raw.sendall((get + b"\r\n" + put) * 150 + get + b"Connection: close\r\n\r\n")
    responses = raw.makefile("rb").read()
    assert responses.count(b"HTTP/1.1 20") == 301


def count_values(raw):
    return sum(len(line) > len(VALUE) for line in raw.makefile("rb", 1 << 18))


def many_connections():
    """No connection reads before all connections have written, which is 2 GB."""
    requests = encode([*ECHOES[:2_000], ("QUIT",)])
    sockets = [open_socket(PORT) for _ in range(100)]
    with ThreadPoolExecutor(len(sockets)) as threads:
        list(threads.map(lambda raw: raw.sendall(requests), sockets))
        counts = threads.map(count_values, sockets)
        assert set(counts) == {2_000}


globals()[SCENARIO]()
