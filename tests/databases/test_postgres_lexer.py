"""Splitting PostgreSQL's SQL, and telling what its statements are for."""

from __future__ import annotations

import tracemalloc
from io import BytesIO
from itertools import chain, repeat

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.databases.postgres.core.digest import digest_dump
from ood.databases.postgres.core.lexer import (
    READ_BYTES,
    CopyData,
    DumpError,
    DumpItem,
    Lexer,
    Statement,
)
from ood.databases.postgres.core.outline import DumpOutline
from ood.databases.postgres.core.statements import (
    StatementKind,
    classify_statement,
    statement_excerpt,
    translate_roles,
)

STATEMENTS = (
    b"SELECT 'a;''b\\', \"c;\"\"d\"",
    b"SELECT E'a\\';''b', e'\\\\'",
    b"SELECT date'\\', a$b$, $1",
    b"SELECT $$;$a$$$, $a$ $$; $b$ $a$",
    b"SELECT 1 /* ; /* ' */ ; */ - 2 / 3 -- ; '\n",
    b"SELECT '\n\\! id\n-- a\nCOMMIT;\n'",
    b"CREATE RULE r AS ON DELETE TO t DO (NOTIFY a; NOTIFY b)",
    b"CREATE FUNCTION f(begin int) BEGIN ATOMIC SELECT CASE WHEN a THEN t.end END; SELECT 2; END",
    b"CREATE OR REPLACE PROCEDURE p() BEGIN /* */ ATOMIC END",
    b"CREATE FUNCTION begin() RETURNS int RETURN CASE WHEN a THEN 1 END",
    b"COPY (SELECT 'FROM stdin') TO stdout",
    b"INSERT INTO t VALUES " + b"('\\', E'\\''), " * 600 + b"(1)",
)
COPY = b"COPY t (a) FROM stdin"


def lexed(text: bytes, size: int = READ_BYTES) -> list[DumpItem]:
    """:param size: the most that one read returns."""
    stream = BytesIO(text)
    return list(Lexer(lambda wanted: stream.read(min(wanted, size))))


def texts(items: list[DumpItem]) -> list[bytes]:
    return [item.text for item in items if isinstance(item, Statement)]


class LexerTests(SynchronousTestCase):
    @given(
        st.lists(st.sampled_from(STATEMENTS[:-1]), max_size=5),
        st.sampled_from([b";", b";\n", b";; -- '\n", b";/*;*/"]),
        st.integers(1, 40),
    )
    def test_statements_survive_any_size_of_reads(self, statements, separator, size) -> None:
        text = b"".join(statement + separator for statement in statements)
        self.assertEqual(texts(lexed(text, size)), statements)

    @given(
        st.lists(st.sampled_from([b"", b"\\\\.", b"\\N", b"GRANT 'a;", b"a\\."]), max_size=5),
        st.sampled_from([b"\n", b"\r\n"]),
        st.integers(1, 20),
    )
    def test_rows_survive_any_size_of_reads(self, rows, line_break, size) -> None:
        data = b"".join(row + b"\n" for row in rows)
        text = COPY + b";\n" + data + b"\\.\nSELECT 'a\r\nb';"
        items = lexed(text.replace(b"\n", line_break), size)
        self.assertEqual(b"".join(item.data for item in items if isinstance(item, CopyData)), data)
        self.assertEqual(items[-1], Statement(b"SELECT 'a\r\nb'", len(rows) + 3))

    def test_long_statement_is_whole(self) -> None:
        self.assertEqual(texts(lexed(STATEMENTS[-1] + b";", 1000)), [STATEMENTS[-1]])

    def test_backslashes_follow_the_setting_of_the_dump(self) -> None:
        statements = [
            b"SET standard_conforming_strings = off",
            b"SELECT 'a\\';'",
            b"SET standard_conforming_strings TO 'on'",
            b"SELECT 'a\\'",
        ]
        self.assertEqual(texts(lexed(b";".join(statements) + b";")), statements)

    def test_every_cut_within_a_statement_is_noticed(self) -> None:
        for whole in (*(text + b";" for text in STATEMENTS[:-1]), COPY + b";\na\n\\."):
            for end in range(1, len(whole)):
                self.assertRaises(DumpError, lexed, whole[:end])

    def test_cut_dump_without_comments_is_refused_by_its_restriction(self) -> None:
        def summarise(text: bytes) -> None:
            outline = DumpOutline()
            list(outline.follow(lexed(text)))
            outline.summary()

        cut = b"\\restrict key\nCREATE TABLE notes (body text);\n"
        self.assertIn("incomplete", str(self.assertRaises(DumpError, summarise, cut)))
        summarise(cut + b"\\unrestrict key\n")

    def test_joined_dumps_are_refused_if_one_would_replace_a_table_of_another(self) -> None:
        def follow(*tables: bytes) -> None:
            dump = (
                b"-- PostgreSQL database dump\nDROP TABLE public.%s; CREATE TABLE public.%s ();\n"
            )
            list(DumpOutline().follow(lexed(b"".join(dump % (table, table) for table in tables))))

        follow(b"a", b"b")
        error = self.assertRaises(DumpError, follow, b"a", b"b", b"a")
        self.assertIn("several dumps, and line 6 would replace", str(error))

    def test_memory_does_not_grow_with_the_rows(self) -> None:
        rows = (b"x" * 1023 + b"\n") * 1024
        pieces = chain([COPY + b";\n"], repeat(rows, 40), [b"\\.\n"])
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        digest_dump(DumpOutline().follow(Lexer(lambda _: next(pieces, b""))), zoned=True)
        self.assertLess(tracemalloc.get_traced_memory()[1], 12 * len(rows))

    def test_inherited_columns_may_change_their_order_but_not_their_values(self) -> None:
        def sums(columns: bytes, row: bytes) -> dict[str, str]:
            table = b"CREATE TABLE public.t (\n b integer\n)\nINHERITS (public.p);\n"
            pieces = iter([table + b"COPY public.t (%s) FROM stdin;\n%s\n\\.\n" % (columns, row)])
            return digest_dump(DumpOutline().follow(Lexer(lambda _: next(pieces, b""))), zoned=True)

        self.assertEqual(sums(b'b, "c, d"', b"1\t2"), sums(b'"c, d", b', b"2\t1"))
        self.assertNotEqual(sums(b'b, "c, d"', b"1\t2"), sums(b'"c, d", b', b"1\t2"))


class StatementTests(SynchronousTestCase):
    def test_kind_depends_on_keywords_and_not_on_names(self) -> None:
        for text, kind in {
            b'ALTER TABLE a OWNER TO "b c"': StatementKind.OWNER,
            b"ALTER TABLE a RENAME owner TO b": StatementKind.OTHER,
            b"COMMENT ON TABLE a IS 'OWNER TO b'": StatementKind.COMMENT,
            b"GRANT a TO b": StatementKind.IGNORED,
            b"GRANT SELECT ON database TO b": StatementKind.PRIVILEGE,
            b"GRANT CONNECT ON DATABASE a TO b": StatementKind.IGNORED,
            b"CREATE USER MAPPING FOR a SERVER b": StatementKind.ADMINISTRATIVE,
            b"commit/**/and chain": StatementKind.COMMIT,
            b"ROLLBACK TO a": StatementKind.OTHER,
        }.items():
            self.assertEqual(classify_statement(Statement(text)), kind, text)

    def test_missing_roles_are_removed_from_lists(self) -> None:
        roles = {"old": "new"}.get
        policy = b'CREATE POLICY p ON t FOR SELECT TO %s USING (a IS DISTINCT FROM "old")'
        self.assertEqual(translate_roles(Statement(policy % b"gone, OLD"), roles), policy % b"new")
        self.assertIsNone(translate_roles(Statement(policy % b"gone"), roles))

    def test_messages_show_no_values(self) -> None:
        statement = Statement(b"CREATE SUBSCRIPTION a\n CONNECTION 'password=secret'")
        self.assertEqual(statement_excerpt(statement), "CREATE SUBSCRIPTION a CONNECTION")
