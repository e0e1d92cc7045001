"""Validation reports all faults at once, each with its key and the allowed values."""

import json

import msgspec
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.conflicts import check_conflicts
from ood.model.document import App, Document, free_port, to_plain
from ood.model.schema import (
    APP_KEYS,
    changed_app,
    check_app,
    check_document,
)
from ood.model.schema.changes import scaled_instances
from ood.model.values import kinds
from ood.model.values.units import format_duration_ms, parse_duration_ms, parse_size_bytes

plain_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=20),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=8), inner),
    max_leaves=8,
)


def keys_of(error):
    return {fault.key for fault in error.faults}


class Units(SynchronousTestCase):
    """Durations and sizes."""

    def test_bare_duration_means_milliseconds_and_every_unit_is_parsed(self):
        """Every unit is parsed, and a bare number means milliseconds."""
        for text, milliseconds in (
            ("10", 10), ("10ms", 10), ("10s", 10_000), ("1.5m", 90_000), ("2 h", 7_200_000),
            ("1w", 604_800_000),
        ):  # fmt: skip
            self.assertEqual(parse_duration_ms(text), milliseconds)
        for text in ("", "s", "-1", "1y", "1s2", "٣x"):
            self.assertRaises(ValueError, parse_duration_ms, text)

    @given(st.integers(0, kinds.DURATION_MS_MAX))
    def test_durations_read_back(self, milliseconds):
        """Formatting and parsing a duration is lossless."""
        self.assertEqual(parse_duration_ms(format_duration_ms(milliseconds)), milliseconds)

    def test_size_units_are_powers_of_1024(self):
        """Size units are powers of 1024, as usual for memory limits."""
        self.assertEqual(parse_size_bytes("300M"), 300 << 20)
        self.assertEqual(parse_size_bytes("64KiB"), 64 << 10)
        self.assertEqual(parse_size_bytes("1.5g"), 3 << 29)
        self.assertRaises(ValueError, parse_size_bytes, "1T")


class Tables(SynchronousTestCase):
    """The key tables agree with the structs."""

    def test_defaults_are_allowed(self):
        """Setting a key to its default is accepted, and changes nothing."""
        for field in msgspec.structs.fields(App):
            if field.name != "port" and field.default not in (None, ""):
                default = (
                    field.default_factory() if field.default is msgspec.NODEFAULT else field.default
                )
                parsed = APP_KEYS[field.encode_name].kind.parse(msgspec.to_builtins(default))
                self.assertEqual(parsed, default, field.name)


class Faults(SynchronousTestCase):
    def test_all_at_once(self):
        """One error names every fault of the whole document with its path."""
        error = self.assertRaises(
            InvalidError,
            check_document,
            {
                "setings": {},
                "settings": {"httpPort": 99999, "apiport": 1},
                "apps": {"a b": {"cwd": "relative", "port": 1}, "b": {"instances": "many"}},
            },
        )
        self.assertEqual(
            keys_of(error),
            {
                "setings",
                "settings.httpPort",
                "settings.apiport",
                "apps.a b",
                "apps.a b.cwd",
                "apps.b.instances",
                "apps.b.cwd",
                "apps.b.port",
            },
        )
        self.assertIn("did you mean apiPort?", str(error))

    def test_two_apps_cannot_share_a_port_a_host_or_the_default(self):
        """Two apps can't share a port or a host, or both be the default."""
        app = {"cwd": "/srv"}
        error = self.assertRaises(
            InvalidError,
            check_document,
            {
                "apps": {
                    "a.example": {**app, "port": 3001, "default": True},
                    "b": {**app, "port": 3001, "domains": ["A.example"], "default": True},
                    "c": {**app, "port": 2016},
                }
            },
        )
        self.assertEqual(
            keys_of(error),
            {"apps.b.port", "apps.b.domains", "apps.b.default", "apps.c.port"},
        )

    def test_dependency_cycles_are_reported(self):
        """Dependency cycles are reported, and a dependency on a missing app is allowed."""
        plain = {
            "a": {"dependsOn": ["b", "gone"]},
            "b": {"dependsOn": "c"},
            "c": {"dependsOn": ["b"]},
        }
        apps = {
            name: {"cwd": "/srv", "port": 3001 + number, **app}
            for number, (name, app) in enumerate(plain.items())
        }
        with self.assertRaises(InvalidError) as caught:
            check_document({"apps": apps})
        self.assertEqual(keys_of(caught.exception), {"apps.b.dependsOn", "apps.c.dependsOn"})
        apps["c"].pop("dependsOn")
        check_document({"apps": apps})

    def test_cron_expression_must_match_a_date_that_exists(self):
        """A cron expression must be valid and match a date that exists."""
        app = check_app("x", {"cwd": "/srv", "port": 3001, "cronRestart": " 0  4 * * 1-5 "})
        self.assertEqual(app.cron_restart, "0 4 * * 1-5")
        for wrong in ("", "4", "0 25 * * *", "0 0 30 2 *", "@never"):
            with self.assertRaises(InvalidError):
                check_app("x", {"cwd": "/srv", "port": 3001, "cronRestart": wrong})

    def test_newer_document_is_rejected_for_its_schema_version(self):
        """A document from a newer ood is rejected for its schema version, not its unknown keys."""
        error = self.assertRaises(InvalidError, check_document, {"schema": 2, "new": 1})
        self.assertEqual(keys_of(error), {"schema"})

    def test_excessive_nesting_is_an_ordinary_validation_error(self):
        for key, text in (("args", "[" * 100_000), ("env", '{"a":' * 100_000)):
            plain = {"cwd": "/srv", "port": 3001, key: text}
            error = self.assertRaises(InvalidError, check_app, "x", plain)
            self.assertEqual(keys_of(error), {key})

    @given(plain_values)
    def test_anything_gets_an_answer(self, plain):
        """Any JSON value is either accepted or rejected with ``InvalidError``."""
        try:
            document = check_document(plain)
        except InvalidError as error:
            self.assertTrue(error.faults)
        else:
            self.assertIsInstance(document, Document)

    @given(st.sampled_from(sorted(APP_KEYS)), plain_values)
    def test_any_value_of_any_key(self, key, value):
        """An accepted value is stored in a form that is accepted again, unchanged."""
        plain = {"cwd": "/srv", "port": 3001, key: value}
        try:
            app = check_app("x", plain)
        except InvalidError as error:
            self.assertEqual(keys_of(error), {key})
        else:
            self.assertEqual(check_app("x", json.loads(json.dumps(to_plain(app)))), app)


class CommandLine(SynchronousTestCase):
    """Values given as strings, as ``ood config --set`` passes them."""

    def test_each_value_type_parses_its_usual_text_form(self):
        app = App(cwd="/srv", port=3001, env={"OLD": "1"})
        changed = changed_app(
            "x",
            app,
            {
                "port": "3005",
                "default": "yes",
                "domains": "a.example, *.b.example",
                "args": "--name 'two words'",
                "instances": "max",
                "env.NEW": "a=b",
                "env.OLD": None,
            },
        )
        self.assertEqual(changed.port, 3005)
        self.assertTrue(changed.default)
        self.assertEqual(changed.domains, ("a.example", "*.b.example"))
        self.assertEqual(changed.args, ("--name", "two words"))
        self.assertEqual(changed.instances, "max")
        self.assertEqual(changed.env, {"NEW": "a=b"})

    def test_unsetting_an_unknown_key_is_an_error(self):
        """Unsetting an unknown key is an error. Unsetting a missing entry is not."""
        app = App(cwd="/srv", port=3001)
        with self.assertRaises(InvalidError) as caught:
            changed_app("x", app, {"domain": None})
        self.assertIn("did you mean domains", str(caught.exception))
        self.assertEqual(changed_app("x", app, {"env.GONE": None}), app)
        # JSON objects are unordered, so changes to a key and to its entry must work in any order.
        for changes in ({"env": None, "env.A": "1"}, {"env.A": "1", "env": None}):
            self.assertEqual(changed_app("x", app, changes).env, {"A": "1"})
        both = {"env.A": [], "env": None}
        self.assertRaises(InvalidError, changed_app, "x", app, both)

    def test_scale_by_no_number(self):
        self.assertRaises(InvalidError, scaled_instances, App(cwd="/srv", port=3001), "+²")

    def test_international_names_are_converted_to_punycode(self):
        """Internationalized domain names are converted to Punycode, as browsers do."""
        app = check_app("x", {"cwd": "/srv", "port": 1, "domains": ["Bücher.example"]})
        self.assertEqual(app.domains, ("xn--bcher-kva.example",))
        for name, there in (
            ("straße.example", "xn--strae-oqa.example"),
            ("*.Straße.example", "*.xn--strae-oqa.example"),
            ("☃.example", "xn--n3h.example"),
        ):
            app = check_app("x", {"cwd": "/srv", "port": 1, "domains": [name]})
            self.assertEqual(app.domains, (there,))
        for wrong in ("bü cher.example", "ü..example", f"{'ü' * 80}.example", "\u200d.example"):
            with self.assertRaises(InvalidError):
                check_app("x", {"cwd": "/srv", "port": 1, "domains": [wrong]})

    def test_app_serves_its_local_name_and_its_own_host_name(self):
        """Every app serves NAME.localhost, and an app named like a host also serves that host."""
        app = App(cwd="/srv", port=3001, domains=("www.a.example",))
        self.assertEqual(
            app.hosts("a.example"), ("a.example", "www.a.example", "a.example.localhost")
        )
        self.assertEqual(app.hosts("shop"), ("www.a.example", "shop.localhost"))

    def test_first_unused_and_acceptable_port_is_chosen(self):
        """``free_port`` returns the first port that no app uses and the predicate accepts."""
        document = Document(apps={"x": App(cwd="/srv", port=3001)})
        self.assertEqual(free_port(document), 3002)
        self.assertEqual(free_port(document, lambda port: port > 3002), 3003)
        check_conflicts(document)


SERVICE = {"host": "10.0.0.1", "port": 80, "servers": [{"host": "10.0.1.1", "port": 80}]}


class Services(SynchronousTestCase):
    """The balancer's services in the document."""

    def test_services_round_trip_without_their_defaults(self):
        """Only non-default values are written, and services survive a round trip."""
        document = check_document({"services": [SERVICE]})
        written = json.loads(msgspec.json.encode(document))
        self.assertEqual(written["services"], [SERVICE])
        self.assertEqual(check_document(to_plain(document)), document)
        check = {"type": "http", "path": "/up", "interval": 2.5}
        more = {"persistence": 60, "flags": ["sh-port"], "drain": 0, "check": check}
        server = {"app": "shop.example", "weight": 3, "upper_threshold": 9}
        document = check_document({"services": [{**SERVICE, **more, "servers": [server]}]})
        self.assertEqual(check_document(json.loads(msgspec.json.encode(document))), document)

    def test_service_faults_are_reported_with_their_full_path(self):
        """Service faults have their full path and are reported with the document's other faults."""
        wrong = {"host": "x", "port": 0, "servers": [{"host": "10.0.1.1", "port": "http"}]}
        plain = {"settings": {"apiPort": 0}, "services": [SERVICE, wrong]}
        error = self.assertRaises(InvalidError, check_document, plain)
        self.assertEqual(
            keys_of(error),
            {
                "settings.apiPort",
                "services[1].host",
                "services[1].port",
                "services[1].servers[0].port",
            },
        )
        error = self.assertRaises(InvalidError, check_document, {"services": [SERVICE, SERVICE]})
        self.assertEqual(keys_of(error), {"services[1]"})
        error = self.assertRaises(InvalidError, check_document, {"services": {}})
        self.assertEqual(keys_of(error), {"services"})
