"""Installs the Python packages from source, as users do. scripts/check-install runs these tests."""

import email.message
import os
import pty
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
import zipfile
from pathlib import Path

import release_metadata

ROOT = Path(__file__).resolve().parents[2]
TOOLS = Path(sys.executable).parent
LIBRARY = Path(os.environ.get("LIBRARY", ROOT / ".build/library"))
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("FLOTILLA")}


class InstallTest(unittest.TestCase):
    """Each test has an empty virtual environment, and a repository with the files of the work tree."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.repository = self.folder / "repository"
        self.url = f"git+{self.repository.as_uri()}"
        self.python = self.folder / "venv/bin/python"
        self.succeed(sys.executable, "-m", "venv", "--without-pip", "venv")
        names = self.succeed("git", "-C", ROOT, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
        for name in filter(None, names.split("\0")):
            if os.path.lexists(ROOT / name):
                (self.repository / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self.repository / name, follow_symlinks=False)
        self.git("init")

    def call(self, *command: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            command,
            cwd=self.folder,
            env=ENVIRONMENT | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )

    def succeed(self, *command: str | Path, **variables: str) -> str:
        result = self.call(*command, **variables)
        self.assertEqual(result.returncode, 0, result.stdout)
        return result.stdout

    def refusal(self, *command: str | Path, **variables: str) -> str:
        result = self.call(*command, **variables)
        self.assertNotEqual(result.returncode, 0, result.stdout)
        self.assertEqual(list(self.folder.glob("venv/lib/*/site-packages/flotilla*")), [])
        self.assertNotIn("Traceback", result.stdout)
        return result.stdout

    def git(self, *arguments: str) -> None:
        identity = ["-c", "user.name=test", "-c", "user.email=test@flotilla.example", "-c", "commit.gpgsign=false"]
        self.succeed("git", "-C", self.repository, *identity, *arguments)

    def commit(self) -> None:
        self.git("add", "--all")
        self.git("commit", "--message=test")

    def pip(self, *arguments: str | Path) -> list[str | Path]:
        return [TOOLS / "pip", "--python", self.python, "install", "--no-cache-dir", "--no-index", *arguments]

    def hook(self, code: str) -> list[str | Path]:
        """Returns a command that runs code with the build backend as `backend`."""
        prelude = "import os, platform, sys; sys.path.insert(0, sys.argv[1]); import flotilla_build as backend"
        return [self.python, "-B", "-c", f"{prelude}; {code}", self.repository / "SDKs/python/backend"]

    def assert_works(self) -> None:
        shutil.rmtree(self.repository)
        output = self.succeed(self.python, ROOT / "packaging/library/wheel_example.py", "127.0.0.1:0", "0")
        self.assertIn("['paid for kettle', 'paid for box']", output)
        self.succeed(self.python, "-c", "from flotilla import Worker, testing")
        self.assertIn("workflow", self.succeed(self.python.with_name("flotilla"), "--help"))


class PrebuiltEngine(InstallTest):
    def test_pip_installs_from_a_git_url(self) -> None:
        self.commit()
        self.succeed(*self.pip(self.url), FLOTILLA_PREBUILT=str(LIBRARY))
        self.assert_works()

    def test_uv_installs_from_the_subdirectory_of_a_git_url(self) -> None:
        self.commit()
        uv = [TOOLS / "uv", "pip", "install", "--no-cache", "--no-index", "--python", self.python]
        self.succeed(*uv, f"{self.url}#subdirectory=SDKs/python", FLOTILLA_PREBUILT=str(LIBRARY))
        self.assert_works()

    def test_a_folder_without_the_engine_is_refused(self) -> None:
        output = self.refusal(*self.pip("./repository/SDKs/python"), FLOTILLA_PREBUILT=str(self.folder))
        self.assertIn("lacks libflotilla.so", output)

    def test_an_engine_of_another_version_is_refused(self) -> None:
        shutil.copytree(LIBRARY, self.folder / "old", copy_function=os.symlink)
        (self.folder / "old/flotilla").unlink()
        (self.folder / "old/flotilla").write_text("#!/bin/sh\necho flotilla 0.0.1\n")
        (self.folder / "old/flotilla").chmod(0o755)
        self.assertIn("0.0.1", self.refusal(*self.pip("./repository"), FLOTILLA_PREBUILT=str(self.folder / "old")))


class NoEngine(InstallTest):
    def test_without_a_toolchain_pip_names_what_is_missing_and_installs_nothing(self) -> None:
        # This PATH has no Swift, a dpkg that knows no package, and an apt-get and a sudo that record their use.
        path = self.folder / "bin"
        path.mkdir()
        stubs = {"dpkg-query": "exit 1", "apt-get": f"touch {path}/used", "sudo": f"touch {path}/used"}
        for name, code in stubs.items():
            (path / name).write_text(f"#!/bin/sh\n{code}\n")
            (path / name).chmod(0o755)
        for program in Path("/usr/bin").iterdir():
            if program.name not in stubs and not program.name.startswith("swift"):
                (path / program.name).symlink_to(program)
        self.commit()
        output = self.refusal(*self.pip(f"{self.url}#subdirectory=SDKs/python"), PATH=str(path))
        self.assertFalse((path / "used").exists(), output)
        for word in "Swift", "librocksdb-dev", "patchelf", "apt-get install", "FLOTILLA_PREBUILT":
            self.assertIn(word, output)

    def test_other_systems_are_refused(self) -> None:
        build = "backend.build_wheel('.')"
        self.assertIn("only on Linux", self.refusal(*self.hook(f"sys.platform = 'darwin'; {build}")))
        fedora = "platform.freedesktop_os_release = lambda: {'ID': 'fedora'}"
        output = self.refusal(*self.hook(f"{fedora}; {build}"), PATH="/nowhere")
        self.assertRegex(output, "(?s)Debian.*fedora.*Swift")

    def test_an_editable_install_is_refused(self) -> None:
        self.assertIn("PYTHONPATH", self.refusal(*self.pip("--editable", "./repository/SDKs/python")))

    def test_a_source_distribution_is_refused(self) -> None:
        self.assertIn("--wheel", self.refusal(*self.hook("backend.build_sdist('.')")))

    def test_a_copy_of_the_python_folder_alone_is_refused(self) -> None:
        shutil.copytree(self.repository / "SDKs/python", self.folder / "alone/SDKs/python")
        self.assertIn("whole repository", self.refusal(*self.pip("./alone/SDKs/python")))

    def test_a_long_build_is_announced_on_the_terminal_and_its_failure_is_shown(self) -> None:
        script = "#!/bin/sh\nwhile [ ! -e $SEEN ]; do sleep 0.1; done\necho no space left\nexit 1\n"
        (self.repository / "scripts/library").write_text(script)
        terminal, device = pty.openpty()
        self.addCleanup(os.close, terminal)
        self.addCleanup(os.close, device)
        os.set_blocking(terminal, False)
        with subprocess.Popen(
            ["setsid", "--ctty", "--wait", *self.pip(self.repository)],
            env=ENVIRONMENT | {"SEEN": str(self.folder / "seen")},
            stdin=device,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as pip:
            shown, deadline = b"", time.monotonic() + 60
            while b"minutes" not in shown and pip.poll() is None and time.monotonic() < deadline:
                try:
                    shown += os.read(terminal, 1000)
                except BlockingIOError:
                    time.sleep(0.1)
            (self.folder / "seen").touch()
            output = pip.communicate()[0]
        self.assertIn(b"Building Flotilla's engine", shown)
        self.assertIn("no space left", output)
        self.assertNotEqual(pip.returncode, 0)


class Metadata(InstallTest):
    def assert_complete(self, wheel: Path) -> email.message.Message:
        self.succeed(TOOLS / "twine", "check", "--strict", wheel)
        with zipfile.ZipFile(wheel) as archive:
            (name,) = (name for name in archive.namelist() if name.endswith(".dist-info/METADATA"))
            fields = email.message_from_bytes(archive.read(name))
            self.assertIn("Apache-2.0", fields.get("License-Expression", ""))
            self.assertIn("LICENSE", fields.get_all("License-File", []))
            self.assertEqual(fields["Author"], "The Flotilla authors")
            for file in fields.get_all("License-File", []):
                self.assertTrue(archive.read(name.replace("METADATA", f"licenses/{file}")))
        return fields

    def test_the_wheel_declares_the_license_of_everything_that_it_bundles(self) -> None:
        (wheel,) = ROOT.glob(".build/wheel/flotilla_workflows-*.whl")
        fields = self.assert_complete(wheel)
        declared = {Path(file).stem for file in fields.get_all("License-File", [])}
        texts = {path.name for path in Path("/usr/share/common-licenses").iterdir()}
        bundled = {path.stem for path in (LIBRARY / "licenses").iterdir()} - texts - {"flotilla", "versions"}
        self.assertEqual(declared - {"LICENSE"}, bundled, "Update BUNDLED in release_metadata.py.")

    def test_the_worker_declares_its_license(self) -> None:
        self.succeed(TOOLS / "pip", "wheel", "--no-build-isolation", "--no-index", "./repository/Workers/python")
        self.assert_complete(*self.folder.glob("flotilla_worker-*.whl"))

    def test_the_url_has_no_credentials_and_is_never_a_local_path(self) -> None:
        for remote, url in {
            "https://name:token@flotilla.example:8443/a/b.git?key=1": "https://flotilla.example:8443/a/b",
            "git@flotilla.example:a/b.git": "https://flotilla.example/a/b",
            "ssh://git@flotilla.example:2222/a/b": "https://flotilla.example/a/b",
            "file:///srv/flotilla": None,
            "/srv/flotilla": None,
            "": None,
        }.items():
            self.assertEqual(release_metadata.web_url(remote), url, remote)


class BuiltEngine(InstallTest):
    def test_pip_builds_the_engine_from_a_git_url(self) -> None:
        self.commit()
        self.succeed(*self.pip(self.url))
        self.assert_works()


if __name__ == "__main__":
    unittest.main()
