"""Building the package from a checkout."""

from __future__ import annotations

import json
import os
import pkgutil
import re
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from configparser import ConfigParser
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from unittest import SkipTest

import msgspec.inspect
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from twisted.trial.unittest import SynchronousTestCase

import ood
from ood.api.openapi import openapi_document
from ood.cli.sections import SECTIONS
from ood.proxy.ipc import messages
from ood.version import SERIES, STAMP
from tests.support.forks import PYTHON

ROOT = Path(__file__).parent.parent
DIRECTORIES = ("ood", "twisted")
FILES = ("LICENSE", "README.md", "ood_launcher.py", "pyproject.toml", "setup.cfg", "setup.py")
BUILD_SECONDS_MAX = 300
"""Only a hung build takes this long."""


class BuildTests(SynchronousTestCase):
    def setUp(self) -> None:
        if find_spec("setuptools") is None:
            raise SkipTest("setuptools is not installed")
        self.checkout = Path(self.mktemp()).absolute()
        ignored = shutil.ignore_patterns("__pycache__", "*dropin.cache*", "*.so")
        for name in DIRECTORIES:
            shutil.copytree(ROOT / name, self.checkout / name, ignore=ignored)
        for name in FILES:
            shutil.copy(ROOT / name, self.checkout)

    def files(self) -> set[Path]:
        """Return the checkout's paths, except Python's caches."""
        return {path for path in self.checkout.rglob("*") if "__pycache__" not in path.parts}

    def test_nothing_stays_in_the_checkout(self) -> None:
        """A build leaves no files behind, which could be stale or another user's next time."""
        before = self.files()
        done = self.run_python("setup.py", "-q", "egg_info", "build")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(self.files() - before, set())

    def test_version_passes_from_an_archive_through_an_sdist_into_the_wheel(self) -> None:
        archived = f"1798286400 1798286300 {'abcde' * 8}\n"
        (self.checkout / STAMP).write_text(archived)
        version = f"{SERIES}.20261226120000.1798286300+gabcdeab"
        self.build("sdist")
        self.assertEqual((self.checkout / STAMP).read_text(), archived)
        subprocess.run(["tar", "-xf", f"ood-{version}.tar.gz"], cwd=self.checkout, check=True)
        self.checkout /= f"ood-{version}"
        self.build("wheel")
        with zipfile.ZipFile(self.checkout / f"ood-{version}-py3-none-any.whl") as wheel:
            self.assertEqual(wheel.read(STAMP).decode(), f"{version}\n")

    def build(self, kind: str) -> None:
        done = self.run_python("-c", f"import setuptools.build_meta as b; b.build_{kind}('.')")
        self.assertEqual(done.returncode, 0, done.stderr)

    def run_python(self, *arguments: str, **environ: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, *arguments],
            cwd=self.checkout,
            env={**os.environ, **environ},
            check=False,
            capture_output=True,
            text=True,
            timeout=BUILD_SECONDS_MAX,
        )

    def test_a_module_that_is_gone(self) -> None:
        """The build fails if a module listed for compilation no longer exists."""
        if find_spec("mypyc") is None:
            raise SkipTest("mypy is not installed")
        setup = self.checkout / "setup.cfg"
        listed = re.compile(r"(?m)^modules =\n( .*\n)+")
        setup.write_text(listed.sub("modules = ood/gone.py\n", setup.read_text()))
        done = self.run_python("setup.py", "-q", "build_ext", "--inplace", OOD_COMPILE="1")
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("setup.cfg: [mypyc] modules: there is no ood/gone.py\n", done.stderr)

    def test_without_a_compiler(self) -> None:
        """Without a C compiler, the build says so and produces plain Python."""
        before = self.files()
        done = self.run_python("setup.py", "-q", "build", OOD_COMPILE="1", CC="no-such-compiler")
        self.assertEqual(done.returncode, 0, done.stderr)
        told = "there is no C compiler (no-such-compiler), so ood stays plain Python\n"
        self.assertIn(told, done.stderr)
        self.assertEqual(self.files() - before, set())


class ScriptTests(SynchronousTestCase):
    def test_shared_functions_overwrite_no_variable_of_a_script(self) -> None:
        """POSIX sh has no local variables."""

        def assigned(script: Path) -> set[str]:
            return set(re.findall(r"(?m)^ *(?:for |(?=\w+=))(\w+)", script.read_text()))

        library = ROOT / "scripts/lib.sh"
        private = assigned(library) - {"python"}
        for script in library.parent.iterdir():
            if script.is_file() and "/lib.sh" in script.read_text():
                self.assertEqual(assigned(script) & private, set(), script.name)


class LockTests(SynchronousTestCase):
    def pins(self, name: str) -> list[Requirement]:
        """Return a lock file's entries, which must be exact versions with hashes."""
        text = (ROOT / "requirements" / name).read_text().replace("\\\n", "")
        self.assertNotIn("://", text)
        lines = [line for line in text.splitlines() if not line.startswith("#")]
        for line in lines:
            self.assertRegex(line, r"^[\w.-]+==.* --hash=sha256:")
        return [Requirement(line.partition(" --hash")[0].strip()) for line in lines]

    def test_locks_satisfy_setup_cfg_on_every_python(self) -> None:
        config = ConfigParser()
        config.read(ROOT / "setup.cfg")
        extras = config["options.extras_require"]
        bundled = config["options"]["install_requires"] + extras["compression"]
        for name, wanted in (
            ("package.txt", bundled),
            ("test.txt", bundled + extras["test"]),
            ("build.txt", config["mypyc"]["requires"]),
        ):
            pins = self.pins(name)
            for minor in range(10, 15):
                python = {"python_version": f"3.{minor}", "python_full_version": f"3.{minor}.0"}
                locked = {
                    canonicalize_name(pin.name): str(pin.specifier).removeprefix("==")
                    for pin in pins
                    if pin.marker is None or pin.marker.evaluate(python)
                }
                for requirement in map(Requirement, wanted.strip().splitlines()):
                    if requirement.marker and not requirement.marker.evaluate(python):
                        continue
                    version = locked.get(canonicalize_name(requirement.name))
                    self.assertTrue(
                        version and version in requirement.specifier,
                        f"Python 3.{minor} lacks {requirement}; run: sh scripts/lock",
                    )


class BytecodeTests(SynchronousTestCase):
    def test_docstrings_go_but_assertions_and_help_stay(self) -> None:
        lib = Path(self.mktemp()).absolute()
        top = lib / "python3/site-packages"
        (top / "ood/cli").mkdir(parents=True)
        for name in ("__init__.py", "cli/__init__.py"):
            (top / "ood" / name).write_text('def run():\n    "Help."\n    assert False, "kept"\n')
        for command in (("-m", "compileall", "-q"), (ROOT / "scripts/bytecode.py",)):
            subprocess.run([sys.executable, *command, lib], check=True)
        code = "import ood.cli; print(ood.run.__doc__, ood.cli.run.__doc__); ood.run()"
        command = [sys.executable, "-S", "-c", code]
        done = subprocess.run(command, cwd=top, capture_output=True, text=True, check=False)
        self.assertEqual(done.stdout, "See the source. Help.\n")
        self.assertIn("line 3, in run", done.stderr)
        self.assertIn("AssertionError: kept", done.stderr)

    def test_packaged_api_document_lacks_no_text(self) -> None:
        code = "import json, ood.api.openapi as api; print(json.dumps(api.openapi_document()))"
        packaged = json.loads(subprocess.check_output([PYTHON, "-I", "-c", code]))
        source = json.loads(json.dumps(openapi_document()))
        for part in ("paths", "components"):
            self.assertEqual(packaged[part], source[part])


class ManualPageTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.pages = Path(self.mktemp())
        self.pages.mkdir()
        script = ROOT / "scripts/manpages.py"
        subprocess.run([sys.executable, script, self.pages, "2026-12-26"], check=True)

    def test_every_command_has_a_page(self) -> None:
        commands = [name for names in SECTIONS.values() for name in names]
        expected = {"ood", "ood-cert-add", *(f"ood-{name}" for name in commands)}
        self.assertEqual(expected - {page.stem for page in self.pages.iterdir()}, set())

    def test_pages_show_options_and_examples_as_typed(self) -> None:
        if shutil.which("groff") is None:
            raise SkipTest("groff is not installed")
        command = ["groff", "-man", "-ww", "-Tutf8", "-P-cbou", *self.pages.iterdir()]
        done = subprocess.run(command, capture_output=True, encoding="utf-8", check=True)
        self.assertEqual(done.stderr, "")
        self.assertIn("--password-file FILE", done.stdout)
        self.assertIn('eval "$(ood completion bash)"', done.stdout)
        self.assertIn("~/.bashrc", done.stdout)


def compiled_modules() -> set[str]:
    """Return the names of the modules that setup.cfg lists for compilation."""
    config = ConfigParser()
    config.read(ROOT / "setup.cfg")
    files = config["mypyc"]["modules"].split()
    return {name.removesuffix(".py").replace("/", ".") for name in files}


def decoded_classes(found: object, outer: tuple[type, ...] = ()) -> Iterator[type]:
    """Yield the classes in a message, given its msgspec type info."""
    if isinstance(found, msgspec.inspect.StructType | msgspec.inspect.DataclassType):
        if found.cls in outer:  # it contains itself
            return
        yield found.cls
        outer = (*outer, found.cls)
    if isinstance(found, tuple):
        for one in found:
            yield from decoded_classes(one, outer)
    elif isinstance(found, msgspec.inspect.Type | msgspec.inspect.Field):
        for name in found.__struct_fields__:
            yield from decoded_classes(getattr(found, name), outer)


def native_classes(module: str) -> Iterator[type]:
    """Yield the classes of a module that are native when it is compiled."""
    for one in vars(import_module(module)).values():
        if isinstance(one, type) and one.__module__ == module:
            other = issubclass(one, (BaseException, msgspec.Struct))
            if not other and not getattr(one, "_is_protocol", False):
                yield one


class NativeClassTests(SynchronousTestCase):
    def test_compiled_class_must_allow_its_interpreted_subclasses(self) -> None:
        compiled = compiled_modules()
        for module in pkgutil.walk_packages(ood.__path__, "ood."):
            import_module(module.name)
        for native in (one for module in compiled for one in native_classes(module)):
            for heir in native.__subclasses__():
                if heir.__module__.startswith("ood.") and heir.__module__ not in compiled:
                    source = ROOT.joinpath(*native.__module__.split(".")).with_suffix(".py")
                    said = (
                        f"@mypyc_attr(allow_interpreted_subclasses=True)\nclass {native.__name__}"
                    )
                    self.assertIn(said, source.read_text(), f"{heir} inherits from it")

    def test_edge_messages_use_no_compiled_classes(self) -> None:
        """Edge messages use no compiled classes, since mypyc drops their type annotations."""
        compiled = compiled_modules()
        for message in vars(messages).values():
            if isinstance(message, type) and issubclass(message, msgspec.Struct):
                for one in decoded_classes(msgspec.inspect.type_info(message)):
                    self.assertNotIn(one.__module__, compiled, f"{message} has {one}")
