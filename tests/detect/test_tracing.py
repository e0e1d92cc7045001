"""Tracing values to environment variables, texts and packages."""

from __future__ import annotations

from unittest import TestCase

from ood.detect.core.project import Project
from ood.detect.source.index import index_of
from ood.detect.source.tracing import DataFlow
from ood.detect.source.values import Concatenation, EnvValue, TextValue, Values
from tests.detect.support import Tree


def flow_of(code: str, other: str = "") -> DataFlow:
    return DataFlow(index_of(Project(Tree({"main.ts": code, "config.ts": other}))))


def shown(values: Values) -> str:
    def show(value) -> str:
        if isinstance(value, Concatenation):
            return "".join(map(shown, value.parts))
        if isinstance(value, EnvValue):
            return f"${value.name}"
        return value.text if isinstance(value, TextValue) else "?"

    return "|".join(map(show, values))


def traced(code: str, other: str = "") -> str:
    """Return the values of the argument of ``use``."""
    flow = flow_of(code, other)
    return shown(flow.values(next(flow.index.calls("use")).argument(0)))


class TracingTests(TestCase):
    def test_name_refers_to_the_nearest_declaration(self) -> None:
        for code, expected in (
            ("const a = 'outer'; function f() { const a = 'inner'; use(a) }", "inner"),
            ("const a = 'outer'; { const a = 'inner' } use(a)", "outer"),
            ("const a = 'outer'; list.map((a) => use(a))", "?"),
            ("if (x) { var a = 'hoisted' } use(a)", "hoisted"),
            ("let a; if (x) a = 1; else a = 2; function f(a) { a = 3 } use(a)", "1|2"),
            ("const a = b, b = a; use(a)", "?"),
        ):
            self.assertEqual(traced(code), expected, code)

    def test_values_pass_through_objects_functions_and_classes(self) -> None:
        for code, expected in (
            ("const { A = 'x' } = process.env; use(A)", "$A|x"),
            ("use(`a${process.env.A}` + '/b')", "a$A/b"),
            ("const o = { ...{ a: process.env.A } }; use(o.a)", "$A"),
            ("function f({ a }) { use(a) } f({ a: process.env.A })", "$A"),
            ("class C { constructor(a) { this.a = a } m() { use(this.a) } } new C('x')", "x"),
            ("class C { constructor(private a: string) {} m() { use(this.a) } } new C('x')", "x"),
            ("const o = { test: 1, production: 2 }; use(o[process.env.NODE_ENV || 'test'])", "2"),
        ):
            self.assertEqual(traced(code), expected, code)

    def test_values_pass_through_every_form_of_export(self) -> None:
        for exported in (
            "export const a = process.env.A",
            "export const { A: a } = process.env",
            "const b = process.env.A; export { b as a }",
            "export default { a: process.env.A }",
            "exports.a = process.env.A",
            "const o = {}; o.a = process.env.A; module.exports = o",
            "const o = module.exports = {}; o.a = process.env.A",
            "module.exports = Object.freeze({ a: process.env.A })",
        ):
            for code in ("import { a } from './config'; use(a)", "use(require('./config').a)"):
                self.assertEqual(traced(code, exported), "$A", exported)

    def test_package_is_followed_to_its_calls(self) -> None:
        for code, expected in (
            ("import { Pool as P } from 'pg'; new P(1); (P) => P(2)", ["Pool"]),
            ("const pg = __importDefault(require('pg')); (0, pg.default.connect)(1)", ["connect"]),
            ("import pg from 'pg'; this.c = new pg.Client(1); this.c.end()", ["Client", "end"]),
            ("app.register(require('pg'), 1)", [""]),
        ):
            calls = [*flow_of(code).package_calls("pg")]
            self.assertEqual([call.callee.member for call in calls], expected, code)
            self.assertEqual(calls[0].arguments[0].text, "1")
