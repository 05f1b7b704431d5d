"""What the wheel and the POM say about the project. As a program, it fills in the POM's template."""

import argparse
import html
import os
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

ROOT = Path(__file__).resolve().parents[2]

# The SPDX licenses of the code that scripts/library bundles, by the name of its file in the licenses folder.
# Of a choice between licenses, this has the permissive one. Debian's files also cover programs that are not bundled.
BUNDLED = {
    "bzip2": ["bzip2-1.0.6"],
    "curl": ["curl", "ISC"],
    "http-parser": ["MIT"],
    "isa-l": ["BSD-3-Clause"],
    "libuv": ["MIT", "BSD-2-Clause", "ISC"],
    "libzstd": ["BSD-3-Clause", "MIT"],
    "lz4": ["BSD-2-Clause"],
    "nghttp2": ["MIT"],
    "openssl": ["Apache-2.0"],
    "rocksdb": ["Apache-2.0", "BSD-3-Clause"],
    "snappy": ["BSD-3-Clause"],
    "swift": ["Apache-2.0 WITH Swift-exception"],
    "zlib": ["Zlib"],
}


def license_expression() -> str:
    """Returns the SPDX expression for Flotilla together with the code that it bundles."""
    return " AND ".join(sorted({"Apache-2.0"}.union(*BUNDLED.values()), key=str.lower))


def web_url(remote: str) -> str | None:
    """Returns the web address of a git remote, without credentials. A local remote has none."""
    parts = urlsplit(re.sub(r"^([^/:]+):(?!//)/?", r"ssh://\1/", remote))
    if parts.scheme in ("http", "https"):
        site = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    elif parts.scheme in ("ssh", "git"):
        site = f"https://{parts.hostname}"
    else:
        return None
    return site + parts.path.rstrip("/").removesuffix(".git")


def project_url() -> str | None:
    """Returns FLOTILLA_PROJECT_URL, or else the web address of the remote named origin."""
    if named := os.environ.get("FLOTILLA_PROJECT_URL"):
        return named
    # With --git-dir, an unpacked archive does not take the remote of a repository around it.
    command = ["git", f"--git-dir={ROOT / '.git'}", "config", "remote.origin.url"]
    try:
        return web_url(subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip())
    except FileNotFoundError:
        return None


def main() -> None:
    parser = argparse.ArgumentParser(description="Fills in the POM's template, from standard input to standard output.")
    parser.add_argument("group")
    parser.add_argument("version")
    arguments = parser.parse_args()
    values = {
        "GROUP": arguments.group,
        "VERSION": arguments.version,
        "LICENSES": license_expression(),
        # Registries require a URL. This domain is reserved, so nobody else can own it.
        "URL": project_url() or "https://flotilla.example/flotilla",
    }
    sys.stdout.write(re.sub(r"@([A-Z]+)@", lambda match: html.escape(values[match[1]]), sys.stdin.read()))


if __name__ == "__main__":
    main()
