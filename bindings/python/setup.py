"""Builds the extension module that calls libring, and packs the library and the command `ring`.

Those two are looked up first in RING_LIB_DIR (with the header in RING_INCLUDE_DIR), then in the
enclosing checkout (where cargo builds them), and finally through pkg-config.
"""

import functools
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import NamedTuple, NoReturn

from cffi import FFI
from setuptools import Command, Extension, setup
from setuptools.command.bdist_wheel import bdist_wheel
from setuptools.command.build_ext import build_ext

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parent.parent
SOURCES = HERE / "src" / "libring"


class Linux:
    """The names and tools that differ between platforms."""

    library = "libring.so"
    tools = ("readelf", "strip")
    compiler_hint = "Debian: apt install gcc"
    run_path = "$ORIGIN"

    def prepare(self, library: Path) -> str:
        """Prepares a copy of the library for linking. Returns the file name to load it by."""
        self.strip(library)
        soname = re.search(r"SONAME.*\[(.+)\]", self.read_elf("-d", library))
        return soname[1] if soname else self.library

    def strip(self, file: Path) -> None:
        """Removes debug information and symbols."""
        subprocess.run(["strip", str(file)], check=True)

    def tag(self, tag: str, binaries: list[Path]) -> str:
        """Adds the oldest supported glibc version to the platform tag, as PyPI requires."""
        symbols = "".join(self.read_elf("-V", file) for file in binaries)
        versions = [(int(x), int(y)) for x, y in re.findall(r"GLIBC_(\d+)\.(\d+)", symbols)]
        if not versions or not tag.startswith("linux_"):
            return tag
        major, minor = max(versions)
        return tag.replace("linux_", f"manylinux_{major}_{minor}_", 1)

    def read_elf(self, option: str, file: Path) -> str:
        variables = {**os.environ, "LC_ALL": "C"}
        return subprocess.check_output(["readelf", option, str(file)], text=True, env=variables)


class MacOS:
    """The macOS version of `Linux`. Apple's tools re-sign each file that they change."""

    library = "libring.dylib"
    tools = ("install_name_tool", "strip")
    compiler_hint = "xcode-select --install"
    run_path = "@loader_path"

    def __init__(self) -> None:
        # A universal Python compiles for two CPU architectures by default, but cargo for only one.
        os.environ.setdefault("ARCHFLAGS", f"-arch {platform.machine()}")

    def prepare(self, library: Path) -> str:
        name = f"@rpath/{self.library}"
        subprocess.run(["install_name_tool", "-id", name, str(library)], check=True)
        self.strip(library)
        return self.library

    def strip(self, file: Path) -> None:
        subprocess.run(["strip", "-x", str(file)], check=True)

    def tag(self, tag: str, binaries: list[Path]) -> str:
        return tag.replace("universal2", platform.machine())


SYSTEM = MacOS() if sys.platform == "darwin" else Linux()


class Library(NamedTuple):
    """The locations of the shared library, its headers and the command."""

    file: Path
    include: Path
    command: Path | None


def fail(text: str) -> NoReturn:
    raise SystemExit(f"\nlibring: {text}\n")


def check_interpreter() -> None:
    """Refuses the interpreters that cannot load a module for CPython's stable ABI."""
    if sys.implementation.name != "cpython":
        fail(f"{platform.python_implementation()} is not supported: use CPython 3.11 or later")
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        fail("free-threaded builds of Python are not supported: use a build with the GIL")


@functools.cache
def find_library() -> Library:
    include = os.environ.get("RING_INCLUDE_DIR")
    folder = os.environ.get("RING_LIB_DIR")
    if folder:
        file = Path(folder) / SYSTEM.library
        if not file.exists():
            fail(f"RING_LIB_DIR: there is no {file}")
        beside = Path(folder).parent / "include"
        own = CHECKOUT / "include"
        headers = Path(include) if include else own if own.exists() else beside
        return Library(file, headers, find_command(file, Path(os.path.abspath(folder)).parent))
    if (CHECKOUT / "ffi" / "Cargo.toml").exists():
        return build_library()
    found = ask_pkg_config()
    if found is None:
        fail(
            "no compiled library was found. Install it with `make install` in a checkout of"
            " libring, or name its folder in RING_LIB_DIR, and that of ring.h in RING_INCLUDE_DIR."
        )
    return found


def find_command(library: Path, prefix: Path) -> Path | None:
    """Returns the command that belongs to a compiled library: beside it, or in its installation."""
    return next(filter(Path.is_file, (library.with_name("ring"), prefix / "bin" / "ring")), None)


def build_library() -> Library:
    """Builds the library and the command of this checkout with cargo."""
    cargo = shutil.which("cargo")
    if cargo is None:
        fail(
            "the library must be compiled, but `cargo` was not found. Install Rust 1.100 or later,"
            f" or name the folder of a compiled {SYSTEM.library} in RING_LIB_DIR."
        )
    # One build compiles core and the runtime once for both.
    command = [cargo, "build", "--release", "--locked", "-p", "ring-ffi", "-p", "ring-cli"]
    command.append("--message-format=json-render-diagnostics")
    built = subprocess.run(command, cwd=CHECKOUT, stdout=subprocess.PIPE, text=True)
    if built.returncode != 0:
        fail(f"`{' '.join(command[1:])}` failed: see above")
    for line in built.stdout.splitlines():
        for name in json.loads(line).get("filenames", []):
            if Path(name).name == SYSTEM.library:
                return Library(Path(name), CHECKOUT / "include", Path(name).with_name("ring"))
    fail(f"cargo did not build {SYSTEM.library}: only Linux and macOS are supported")


def ask_pkg_config() -> Library | None:
    def ask(variable: str) -> Path:
        command = ["pkg-config", f"--variable={variable}", "ring"]
        return Path(subprocess.check_output(command, text=True, stderr=subprocess.DEVNULL).strip())

    try:
        file = ask("libdir") / SYSTEM.library
        return Library(file, ask("includedir"), find_command(file, ask("prefix")))
    except (OSError, subprocess.CalledProcessError):
        return None


def copy_without_home(binary: Path, copy: Path) -> None:
    """Copies a binary, and removes cargo's home directory from the source paths in its messages."""
    home = (os.environ.get("CARGO_HOME") or os.path.expanduser("~/.cargo")).encode()
    neutral = b"/cargo".ljust(len(home), b"/")
    copy.write_bytes(binary.read_bytes().replace(home + b"/", neutral + b"/"))
    copy.chmod(0o755)


class BuildExt(build_ext):
    """Writes the module's source, compiles it and copies the library."""

    def run(self) -> None:
        self.check_tools()
        library = find_library()
        declarations = library.include / "ring.cdef.h"
        if not declarations.exists():
            fail(f"{declarations} is missing: it belongs beside ring.h")
        build = Path(self.build_temp)
        build.mkdir(parents=True, exist_ok=True)
        ffi = FFI()
        ffi.cdef(declarations.read_text())
        ffi.cdef((SOURCES / "native.h").read_text())
        files = "native.c", "loop.c", "undo.c", "lookup.c"
        helpers = [(SOURCES / name).read_text() for name in files]
        ffi.set_source("libring._ring", "\n".join(helpers))
        source = build / "_ring.c"
        ffi.emit_c_code(str(source))

        # Link against the name that the library has in the package.
        linked = build / SYSTEM.library
        copy_without_home(library.file, linked)
        name = SYSTEM.prepare(linked)
        [module] = self.extensions
        module.sources = [str(source)]
        module.include_dirs = [str(library.include)]
        module.library_dirs = [str(build)]
        self.force = True  # the output of an earlier build may be linked with another library
        super().run()
        built = Path(self.get_ext_fullpath("libring._ring"))
        SYSTEM.strip(built)
        shutil.copy2(linked, built.with_name(name))

    def build_extensions(self) -> None:
        # Python's build settings may add library search paths of the build machine.
        linker = self.compiler.linker_so
        self.compiler.linker_so = [word for word in linker if not word.startswith("-Wl,-rpath")]
        super().build_extensions()

    def get_ext_filename(self, fullname: str) -> str:
        # Python 3.15 would add the platform to this suffix, which older versions do not import.
        return os.path.join(*fullname.split(".")) + ".abi3.so"

    def get_outputs(self) -> list[str]:
        package = Path(self.get_ext_fullpath("libring._ring")).parent
        return [*super().get_outputs(), *map(str, package.glob(f"{SYSTEM.library}*"))]

    def check_tools(self) -> None:
        compiler = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()[0]
        for tool in (compiler, *SYSTEM.tools):
            if shutil.which(tool) is None:
                fail(f"`{tool}` was not found: a C compiler is needed ({SYSTEM.compiler_hint})")
        if not Path(sysconfig.get_path("include"), "Python.h").exists():
            fail(
                "Python.h was not found: install Python's headers (Debian: apt install python3-dev)"
            )


class BuildScripts(Command):
    """Makes the native command a script of the package, which installers put on the PATH."""

    def initialize_options(self) -> None:
        self.build_dir = ""

    def finalize_options(self) -> None:
        self.build_dir = self.build_dir or self.get_finalized_command("build").build_scripts

    def run(self) -> None:
        self.mkpath(self.build_dir)
        copy = Path(self.build_dir, "ring")
        if command := find_library().command:
            copy_without_home(command, copy)
            SYSTEM.strip(copy)
        else:
            copy.unlink(missing_ok=True)  # that of an earlier build

    def get_source_files(self) -> list[str]:
        return []


class BdistWheel(bdist_wheel):
    """Builds the wheel anew, and tags it with the platforms that its binaries support."""

    def run(self) -> None:
        # The wheel would include the modules of an earlier release, which can hide the new ones.
        earlier = Path(self.get_finalized_command("build").build_lib, "libring")
        if earlier.exists() and not self.skip_build:
            shutil.rmtree(earlier)
        super().run()

    def get_tag(self) -> tuple[str, str, str]:
        python, abi, tag = super().get_tag()
        files = Path(self.bdist_dir or "")
        binaries = [*files.glob("libring/*.so*"), *files.glob("*.data/scripts/ring")]
        return python, abi, SYSTEM.tag(tag, binaries)


check_interpreter()
module = Extension(
    "libring._ring",
    sources=[],
    libraries=["ring"],
    extra_link_args=[f"-Wl,-rpath,{SYSTEM.run_path}", "-pthread"],
    define_macros=[("Py_LIMITED_API", "0x030B0000")],
    py_limited_api=True,
)
setup(
    ext_modules=[module],
    scripts=["ring"],
    cmdclass={"build_ext": BuildExt, "build_scripts": BuildScripts, "bdist_wheel": BdistWheel},
    options={"bdist_wheel": {"py_limited_api": "cp311"}},
)
