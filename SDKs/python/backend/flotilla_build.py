"""The build backend (PEP 517) of flotilla-workflows. Every wheel that it makes contains the engine.

FLOTILLA_PREBUILT names a result of scripts/library to pack. Without it, the backend runs that script.
"""

import sys

# Installers check Requires-Python only after they have run this file.
if sys.version_info < (3, 11):  # noqa: UP036
    sys.exit("flotilla-workflows needs Python 3.11 or later.")

import base64
import contextlib
import csv
import hashlib
import io
import os
import platform
import re
import shutil
import stat
import subprocess
import tempfile
import time
import tomllib
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

SDK = Path(__file__).resolve().parents[1]
ROOT = SDK.parent.parent
if not (ROOT / "packaging/library/release_metadata.py").exists():
    sys.exit(f"flotilla-workflows is built from Flotilla's whole repository, but {SDK} is not inside it.")
sys.path.insert(0, str(ROOT / "packaging/library"))

import release_metadata  # noqa: E402

PROJECT = tomllib.loads((SDK / "pyproject.toml").read_text(encoding="utf-8"))["project"]
STEM = f"{PROJECT['name'].replace('-', '_')}-{PROJECT['version']}"
DIST_INFO = f"{STEM}.dist-info"
BUNDLED_LICENSES = [f"{name}.txt" for name in release_metadata.BUNDLED]
ALTERNATIVES = (
    "To install without building the engine, use a wheel that 'make dist' has built on Debian, or set "
    "FLOTILLA_PREBUILT to the absolute path of its folder .build/library."
)


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: object = None) -> str:
    """Lets an installer resolve dependencies without building the engine."""
    folder = Path(metadata_directory, DIST_INFO)
    folder.mkdir()
    for name, text in _metadata().items():
        (folder / name).write_text(text, encoding="utf-8")
    return DIST_INFO


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    if sys.platform != "linux":
        sys.exit(f"Flotilla's engine runs only on Linux with glibc, and this is {sys.platform}. Use a container.")
    with tempfile.TemporaryDirectory(prefix="flotilla-") as work:
        if prebuilt := os.environ.get("FLOTILLA_PREBUILT"):
            library = Path(prebuilt).absolute()
        else:
            library = Path(work, "library")
            _check_system()
            _build_engine(library)
        _check_engine(library)
        tag = _tag(library)
        wheel = Path(work, f"{STEM}-{tag}.whl")
        _pack(wheel, library, tag)
        shutil.move(wheel, Path(wheel_directory, wheel.name))
    return wheel.name


def build_sdist(sdist_directory: str, config_settings: object = None) -> NoReturn:
    sys.exit(
        "flotilla-workflows has no source distribution, because the engine is built from the whole repository. "
        "Build only the wheel, for example with: python -m build --wheel"
    )


def build_editable(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> NoReturn:
    sys.exit(
        "flotilla-workflows has no editable install, because its source folder lacks the engine. To run the source, "
        f"build the engine with scripts/library, and set:\n  PYTHONPATH={SDK}\n"
        f"  FLOTILLA_LIBRARY={ROOT}/.build/library/libflotilla.so"
    )


def _check_system() -> None:
    """Refuses systems other than Debian, where scripts/library could not name the missing packages."""
    try:
        system = platform.freedesktop_os_release()["ID"]
    except OSError:
        system = "unknown"
    if system != "debian":
        swift = "" if shutil.which("swift") else " It also needs Swift, which is not on the PATH."
        sys.exit(f"Building Flotilla's engine needs Debian, and this system is {system}.{swift}\n{ALTERNATIVES}")


def _build_engine(library: Path) -> None:
    # An installer must not change the system, so the script only names the packages that are missing.
    environment = os.environ | {"FLOTILLA_SETUP": "check"}
    command = [str(ROOT / "scripts/library"), "--out", str(library)]
    start = time.monotonic()
    with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL) as build:
        # The first notice waits a moment, so that none precedes the report of a missing tool.
        if not _ends_within(build, 3):
            _announce("Building Flotilla's engine. This takes about 15 minutes on two cores; -v shows the details.")
        while not _ends_within(build, 60):
            _announce(f"Still building Flotilla's engine, after {(time.monotonic() - start) / 60:.0f} min.")
    if build.returncode != 0:
        sys.exit(f"\nFlotilla's engine could not be built; the reason is above.\n{ALTERNATIVES}")


def _ends_within(process: subprocess.Popen[bytes], seconds: float) -> bool:
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(seconds)
    return process.returncode is not None


def _announce(message: str) -> None:
    """Also writes to the terminal, because installers hide a backend's output unless it fails."""
    print(message, flush=True)
    if not sys.stdout.isatty():
        with contextlib.suppress(OSError), open(os.open("/dev/tty", os.O_WRONLY), "w") as terminal:
            terminal.write(f"\n{message}\n")


def _check_engine(library: Path) -> None:
    """Refuses an engine that is incomplete, does not run here, or has another version."""
    advice = "FLOTILLA_PREBUILT must be the absolute path of a folder that this version's scripts/library has built."
    for name in ["libflotilla.so", "flotilla", *(f"licenses/{name}" for name in BUNDLED_LICENSES)]:
        if not (library / name).is_file():
            sys.exit(f"{library} lacks {name}. {advice}")
    # RocksDB is loaded only when a node opens, so the command below would not miss it.
    if not any(library.glob("libflotilla-rocksdb.so*")):
        sys.exit(f"{library} lacks libflotilla-rocksdb.so. {advice}")
    try:
        result = subprocess.run([library / "flotilla", "--version"], capture_output=True, text=True, check=False)
    except OSError as error:
        sys.exit(f"The engine in {library} does not run on this system: {error}")
    if result.returncode != 0:
        sys.exit(f"The engine in {library} does not run on this system: {result.stderr.strip()}")
    if PROJECT["version"] not in result.stdout.split():
        sys.exit(f"The engine in {library} is '{result.stdout.strip()}', not {PROJECT['version']}. {advice}")


def _tag(library: Path) -> str:
    """Returns the wheel's tag, which names the newest glibc that a file needs."""
    binaries = [*library.glob("*.so*"), library / "flotilla"]
    glibc = max(int(minor) for path in binaries for minor in re.findall(rb"GLIBC_2\.(\d+)\0", path.read_bytes()))
    return f"py3-none-manylinux_2_{glibc}_{platform.machine()}"


def _metadata() -> dict[str, str]:
    """Returns the files of the .dist-info folder that do not depend on the engine's build."""
    url = release_metadata.project_url()
    extras = PROJECT["optional-dependencies"]
    optional = [f'{package}; extra == "{extra}"' for extra, packages in extras.items() for package in packages]
    fields = {
        "Metadata-Version": ["2.4"],
        "Name": [PROJECT["name"]],
        "Version": [PROJECT["version"]],
        "Summary": [PROJECT["description"]],
        "Author": [", ".join(author["name"] for author in PROJECT["authors"])],
        "Keywords": [",".join(PROJECT["keywords"])],
        "License-Expression": [release_metadata.license_expression()],
        "License-File": ["LICENSE", *(f"bundled/{name}" for name in BUNDLED_LICENSES)],
        "Project-URL": [f"Source, {url}"] if url else [],
        "Classifier": PROJECT["classifiers"],
        "Requires-Python": [PROJECT["requires-python"]],
        "Requires-Dist": PROJECT["dependencies"] + optional,
        "Provides-Extra": list(extras),
        "Description-Content-Type": ["text/markdown"],
    }
    header = "".join(f"{name}: {value}\n" for name, values in fields.items() for value in values)
    entry_points = ""
    for group, entries in {"console_scripts": PROJECT["scripts"], **PROJECT["entry-points"]}.items():
        entry_points += f"[{group}]\n" + "".join(f"{name} = {target}\n" for name, target in entries.items()) + "\n"
    readme = (SDK / PROJECT["readme"]).read_text(encoding="utf-8")
    return {"METADATA": f"{header}\n{readme}", "entry_points.txt": entry_points}


def _files(prefix: str, folder: Path, endings: tuple[str, ...] = ("",)) -> Iterator[tuple[str, bytes]]:
    # The walk does not follow links to folders, such as _worker.
    for path in sorted(Path(parent, name) for parent, _, names in os.walk(folder) for name in names):
        if path.name.endswith(endings):
            yield f"{prefix}/{path.relative_to(folder)}", path.read_bytes()


def _contents(library: Path, tag: str) -> Iterator[tuple[str, bytes]]:
    """Yields the name and the content of each file of the wheel, except RECORD."""
    yield from _files("flotilla", SDK / "flotilla", (".py", "py.typed"))
    yield from _files("flotilla/_worker", ROOT / "Workers/python/flotilla", (".py", "py.typed"))
    yield from _files("flotilla/_native", library)
    yield from _files(f"{DIST_INFO}/licenses/bundled", library / "licenses")
    yield f"{DIST_INFO}/licenses/LICENSE", (ROOT / "LICENSE").read_bytes()
    wheel = f"Wheel-Version: 1.0\nGenerator: flotilla_build\nRoot-Is-Purelib: false\nTag: {tag}\n"
    for name, text in (_metadata() | {"WHEEL": wheel}).items():
        yield f"{DIST_INFO}/{name}", text.encode()


def _pack(wheel: Path, library: Path, tag: str) -> None:
    record = io.StringIO()
    rows = csv.writer(record, lineterminator="\n")
    with zipfile.ZipFile(wheel, "w") as archive:

        def add(name: str, content: bytes) -> None:
            # Entries have a fixed date and mode, so that the same files give the same wheel.
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFREG | (0o755 if name == "flotilla/_native/flotilla" else 0o644)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)

        for name, content in _contents(library, tag):
            add(name, content)
            digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
            rows.writerow([name, f"sha256={digest}", len(content)])
        rows.writerow([f"{DIST_INFO}/RECORD", "", ""])
        add(f"{DIST_INFO}/RECORD", record.getvalue().encode())
