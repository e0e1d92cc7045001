"""Configuration files and commands for Redis."""

from __future__ import annotations

import re

from ood.model.logins import Login

FORBIDDEN = ("ACL", "CONFIG", "DEBUG", "MODULE", "REPLICAOF", "SHUTDOWN", "SLAVEOF")
"""Commands with which an app could access others' files, or reconfigure its server."""
APPEND_ONLY = "appendonly yes"
"""Has Redis log each change, and sync the log to disk once a second."""
END = "end"
_DIGESTS = """
local function sum(total, text)
  local hash = redis.sha1hex(text)
  for part = 1, 4 do
    total[part] = (total[part] + tonumber(hash:sub(part * 10 - 9, part * 10), 16)) % 2^48
  end
end
local function shown(total)
  return string.format('%.0f:%.0f:%.0f:%.0f', unpack(total))
end
local function content(key, kind)
  if kind == 'string' then return redis.call('GET', key) end
  if kind == 'stream' then return cmsgpack.pack(redis.call('XRANGE', key, '-', '+')) end
  if kind == 'list' then return cmsgpack.pack(redis.call('LRANGE', key, 0, -1)) end
  if kind == 'zset' then return cmsgpack.pack(redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')) end
  local total = {0, 0, 0, 0}
  if kind == 'set' then
    for _, member in ipairs(redis.call('SMEMBERS', key)) do sum(total, member) end
  elseif kind == 'hash' then
    local fields = redis.call('HGETALL', key)
    for at = 1, #fields, 2 do sum(total, cmsgpack.pack(fields[at], fields[at + 1])) end
  else
    return redis.call('DUMP', key)
  end
  return shown(total)
end
local lines = {}
for database in string.gmatch(redis.call('INFO', 'keyspace'), 'db(%d+):') do
  redis.call('SELECT', database)
  local total, found = {0, 0, 0, 0}, false
  for _, key in ipairs(redis.call('KEYS', '*')) do
    if redis.call('PTTL', key) == -1 then
      local kind = redis.call('TYPE', key).ok
      sum(total, cmsgpack.pack(key, kind, content(key, kind)))
      found = true
    end
  end
  if found then table.insert(lines, 'db' .. database .. ' ' .. shown(total)) end
end
table.insert(lines, ARGV[1])
return lines
"""
DIGESTS = f'EVAL "{" ".join(_DIGESTS.split())}" 0 {END}'
"""Prints a checksum of each database's lasting keys, whatever their order, and then :data:`END`."""

_REFUSALS = (
    (
        "RDB format version",
        "the dump is from a newer Redis than this server's (Valkey reads up to Redis 7.2)",
        "install a newer server, or copy the keys with a tool such as RIOT",
    ),
    (
        "Short read|Unexpected EOF",
        "the dump is cut off or damaged",
        "check that it was copied completely",
    ),
    (
        "Wrong RDB checksum|CRC error|Wrong signature|Internal error in RDB|[Cc]orrupt",
        "the dump is damaged",
        "create a new dump",
    ),
    ("module", "the dump has data from a Redis module", "remove those keys, and create a new dump"),
)


def server_configuration(login: Login) -> str:
    """Return the ``redis.conf`` of an app's server, which contains its password.

    Administrative commands, such as CONFIG and SHUTDOWN, are disabled.
    """
    forbidden = (f'rename-command {command} ""' for command in FORBIDDEN)
    saving = ("dir data", APPEND_ONLY, "save 300 1 60 1000")
    replication = ("repl-diskless-sync-delay 0", f"masterauth {login.password}")
    return _lines(login, *saving, *replication, *forbidden)


def trial_configuration(login: Login, directory: str, file: str) -> str:
    """Return the ``redis.conf`` of a temporary server that checks a dump.

    :param file: the name of the dump in ``directory``.
    """
    escaped = "".join(f"\\x{byte:02x}" for byte in directory.encode(errors="surrogateescape"))
    checking = ("sanitize-dump-payload yes", "loglevel warning", "crash-log-enabled no")
    return _lines(login, f'dir "{escaped}"', f"dbfilename {file}", 'save ""', *checking)


def _lines(login: Login, *others: str) -> str:
    lines = (f"bind {login.host}", f"port {login.port}", f"requirepass {login.password}", *others)
    return "".join(f"{line}\n" for line in lines)


def explain_load_failure(log: str) -> tuple[str, str]:
    """Return the reason why a server couldn't read a dump, and a hint."""
    for pattern, reason, hint in _REFUSALS:
        if re.search(pattern, log):
            return reason, hint
    return f"Redis can't read the dump: {log.splitlines()[-1].rpartition(' # ')[2]}", ""
