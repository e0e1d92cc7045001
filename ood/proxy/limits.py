"""All timeouts and limits of the proxy.

``Final`` ones are compiled into the code that uses them; tests change the others.
"""

from typing import Final

HEAD_DEADLINE_SECONDS: Final = 10.0
"""Timeout of a request's head."""
HANDSHAKE_SECONDS: Final = 10.0
"""Timeout of a TLS handshake; slow mobile networks need two seconds."""
KEEP_ALIVE_IDLE_SECONDS: Final = 75.0
"""Idle timeout of clients' connections, about the same as browsers'."""
BODY_IDLE_SECONDS: Final = 60.0
"""Maximum pause in a request's body, and of a client that reads a response. An app may take any
time unless its ``responseTimeout`` is set.
"""
CONNECT_SECONDS: Final = 3.0
"""Timeout of connections to upstreams."""
MACHINE_CONNECT_SECONDS: Final = 1.0
"""Timeout of connections to other machines of the cluster, which are near."""
UPSTREAM_HANDSHAKE_SECONDS: Final = 5.0
"""Timeout of a TLS handshake with an upstream; an intercontinental one takes a second."""
UPSTREAM_IDLE_SECONDS: Final = 4.0
"""Idle timeout of upstream connections: Node closes them after 5 s."""
SAFE_IDLE_SECONDS: Final = 1.0
"""A request that can't be repeated gets a new connection if the last one was idle for longer: some
servers close theirs after two seconds, perhaps just when the request comes."""
UPSTREAM_IDLE_MARGIN_SECONDS: Final = 1.0
"""Safety margin subtracted from the idle timeout that an upstream announces."""
WAIT_SECONDS: Final = 120.0
"""Fallback timeout of requests that wait for a worker, which the pool limits itself."""
WATCH_SECONDS: Final = 1.0
"""Time after which a request's client is watched for a disconnection; shorter requests don't need
it. After the client's end of stream it is the time for each further step.
"""
LINGER_SECONDS: Final = 2.0
"""Time after a last response in which the client's data is discarded: closing at once would make
the kernel send a reset, and the client could lose the response.
"""
SETTLE_SECONDS: Final = 2.0
"""Time for new connections to send a request when the service stops: two round trips for a
handshake and one for a head, over any distance.
"""
SETTLE_POLL_SECONDS: Final = 0.05
"""Polling interval while waiting for those requests."""
RETIRE_SECONDS: Final = 600.0
"""Time for which a replaced proxy serves its remaining connections, because WebSockets don't end
by themselves.
"""
DRAIN_SECONDS: Final = 30.0
"""Time for requests in progress to finish when the service stops."""
ACCEPT_PAUSE_SECONDS: Final = 0.5
"""Pause in accepting connections after running out of descriptors."""
PORT_RETRY_SECONDS: Final = 2.0
"""Interval of attempts to bind an app's own port that is in use."""
RESERVED_DESCRIPTORS: Final = 64
"""Descriptors reserved from clients. Without them no worker could start, and the API couldn't
receive the command to stop a flooded app.
"""
ACCEPT_WARNING_SECONDS: Final = 60.0
"""Interval of log messages while connections can't be accepted."""
SELF_PROBE_SECONDS: Final = 2.0
"""Timeout of a self-probe, which normally takes a millisecond."""
PROBE_PAUSE_SECONDS: Final = 2 * SELF_PROBE_SECONDS
"""Pause of other proxy processes while one probes itself, because they would accept the connection;
the service resumes them afterwards.
"""
ACCEPT_BATCH: Final = 16
"""Connections to accept before other events are handled, so that responses don't wait."""
HALF_OPEN_PER_CLIENT_MAX = 256
"""Connections without a complete request of one IPv4 address or IPv6 /64, at each proxy process:
browsers open six.
"""
PENDING_MAX = 8192
"""Maximum of such connections over all clients; beyond it the oldest is closed."""
DISPATCH_TRIES_MAX: Final = 3
"""How often a request waits for a worker again before it is answered with 503."""
MACHINE_TRIES_MAX: Final = 10
"""The same in a cluster, without a local worker. A member that is being upgraded refuses
connections for up to 15 s, and is tried every two.
"""
RETRY_PAUSE_SECONDS: Final = 0.05
"""Pause before a request whose worker died is repeated: an exiting process still accepts
connections for some milliseconds.
"""
UPSTREAMS_PER_APP_MAX = 25_000
"""Upstream connections to one app, at each proxy process. Every visitor with a WebSocket, an event
stream or a long poll holds one; Linux has 28,232 local ports for connections to one address.
"""
PROBE_SECONDS: Final = 1.0
"""Interval at which a new upstream connection is opened although there are idle ones, to find
new workers.
"""
MISROUTED_PER_APP_MAX = 512
"""Maximum number of connections on which one app's workers return misrouted requests: each takes a
descriptor of the service.
"""
HELD_PER_APP_MAX = 1024
"""Requests that wait for the end of an app's maintenance; each has a client's connection."""
AUTH_SECONDS: Final = 10.0
"""Timeout of an authentication server's whole answer; it may have to refresh a token first."""
AUTH_ANSWER_BYTES_MAX: Final = 256 << 10
"""Longest body of such an answer, which is held in memory: enough for a login page."""
AUTH_QUESTIONS_MAX = 1024
"""Requests that wait for one authentication server; each has a connection to it."""
AUTH_QUESTIONS_PER_CLIENT_MAX = 256
"""One client's share of those: a browser asks for all of a page's files at once."""
PASSWORD_THREADS: Final = 1
"""Concurrent password checks: each takes a processor and 16 MiB."""
PASSWORDS_MAX: Final = 64
"""Passwords that wait to be checked, which takes 3 s for all."""
PASSWORDS_PER_CLIENT_MAX = 8
"""Pending checks per client: a browser uses six connections, and no client may take them all."""
PASSWORD_SECONDS: Final = 30.0
"""Timeout of a password check, which only a stalled machine reaches."""
BUFFER_BUDGET_BYTES: Final = 268_435_456
"""Buffers of all HTTP/2 connections and buffered bodies together: responses that wait for their
clients, and bodies that wait for their apps. One connection can reach 25 MB, and clients open many.
"""
BUFFERED_BODY_BYTES_MAX = 67_108_864
"""Longest body that is received before its app gets the request. It is kept in memory, because
proxy processes write no files; clients state the length of nearly all larger ones.
"""
BUFFER_WARNING_SECONDS: Final = 60.0
"""Interval between warnings that :data:`BUFFER_BUDGET_BYTES` was reached."""
PROXY_HEADER_WARNING_SECONDS: Final = 60.0
"""Interval of log messages about peers without a PROXY header."""
CACHE_LOCK_SECONDS: Final = 10.0
"""How long a request waits for another visitor's fetch before it makes its own, because that
visitor may just be reading slowly.
"""
SERVE_STALE_AFTER_SECONDS: Final = 3.0
"""How long a visitor waits for the app before getting a stale page from the cache: about the time
to replace a crashed worker.
"""
