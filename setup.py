"""Where pip builds ood, and what it compiles: setup.cfg has the rest.

setuptools would build in ``build/`` of the checkout and install whatever lies there, so
that files which an update moved or removed would be installed again; and after an
installation by root, nobody else could build there.

With ``OOD_COMPILE=1`` mypyc makes machine code of the modules that ``[mypyc]`` in setup.cfg names.
"""

import atexit
import os
import shutil
import sys
import sysconfig
import tempfile
from configparser import ConfigParser
from importlib.util import find_spec
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build import build
from setuptools.command.build_ext import build_ext
from setuptools.command.egg_info import egg_info

ROOT = Path(__file__).parent
config = ConfigParser()
config.read(ROOT / "setup.cfg", encoding="utf-8")


def fresh_directory() -> str:
    """Return a new directory, which goes when the build ends."""
    path = tempfile.mkdtemp(prefix="ood-build-")
    atexit.register(shutil.rmtree, path, ignore_errors=True)
    return path


class Build(build):
    """A build that begins with nothing."""

    def initialize_options(self) -> None:
        """Choose the directory."""
        super().initialize_options()
        self.build_base = fresh_directory()


class EggInfo(egg_info):
    """Metadata for a wheel, beside the build; an editable installation has it in the checkout."""

    def initialize_options(self) -> None:
        """Choose the directory."""
        super().initialize_options()
        if "editable_wheel" not in self.distribution.commands:
            self.egg_base = fresh_directory()


def modules() -> list[str]:
    """Return the files to compile, relative to the checkout.

    :raises SystemExit: one is gone.
    """
    names = config["mypyc"]["modules"].split()
    for name in names:
        if not (ROOT / name).exists():
            raise SystemExit(f"setup.cfg: [mypyc] modules: there is no {name}")
    return names


def missing_tool() -> str | None:
    """Return what there is not of what compiling needs beside Python packages."""
    compiler = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()[0]
    if shutil.which(compiler) is None:
        return f"C compiler ({compiler})"
    header = Path(sysconfig.get_path("include"), "Python.h")
    return None if header.exists() else str(header)


class BuildExtensions(build_ext):
    """Has mypyc write the C code first."""

    def run(self) -> None:
        """Compile; other steps of a build, which also look at this command, do without mypyc."""
        from mypyc.build import mypycify  # noqa: PLC0415 - only here it has to be installed

        self.distribution.ext_modules[:] = mypycify(
            ["--follow-imports=silent", *modules()],
            group_name="ood",
            multi_file=True,
            debug_level="0",
            target_dir=fresh_directory(),
        )
        command = build_ext(self.distribution)  # a new one, which knows of that code
        command.inplace = self.inplace
        command.ensure_finalized()
        command.run()


def compiling() -> dict[str, object]:
    """Return what ``setup`` has to know to compile ood; nothing if that is not wanted."""
    if os.environ.get("OOD_COMPILE", "0") in ("", "0"):
        return {}
    missing = missing_tool()
    if missing is not None:
        print(f"OOD_COMPILE: there is no {missing}, so ood stays plain Python", file=sys.stderr)
        return {}
    requires = ""
    if find_spec("mypyc") is None:  # pip asks first what it has to install for the build
        # mypyc wants the types of what ood imports, too.
        requires = config["mypyc"]["requires"] + config["options"]["install_requires"]
    return {"ext_modules": [Extension("ood", [])], "setup_requires": requires.split()}


setup(
    cmdclass={"build": Build, "build_ext": BuildExtensions, "egg_info": EggInfo},
    **compiling(),
)
