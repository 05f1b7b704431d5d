"""Installs the wheel in the current folder and uses it. `scripts/wheel --check` runs this in a disposable system."""

import os
import shutil
import statistics
import subprocess
import sys
import time
import unittest
from pathlib import Path

from test_programs import CommandTests, ProgramTest, fetch, free_port

# The tests of the command run again here, through the console script.
__all__ = ["CommandTests"]

PYTHON = "/venv/bin/python"
EXAMPLE = str(Path("wheel_example.py").resolve())


def install(environment: str) -> None:
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", environment], check=True)
    (wheel,) = Path("/check").glob("*.whl")
    (pip,) = Path("/usr/share/python-wheels").glob("pip-*.whl")
    subprocess.run([f"{environment}/bin/python", pip / "pip", "install", "--quiet", "--no-index", wheel], check=True)


class WheelTests(ProgramTest):
    def run_example(self, until: bytes, sleep: int = 86_400, python: str = PYTHON) -> "subprocess.Popen[bytes]":
        self.address = f"127.0.0.1:{free_port()}"
        example = self.spawn(python, EXAMPLE, self.address, str(sleep), stdout=subprocess.PIPE)
        assert example.stdout is not None
        self.assertIn(until, iter(example.stdout.readline, b""))
        return example

    def test_the_first_durable_step_comes_within_30_seconds_of_pip_install(self) -> None:
        start = time.monotonic()
        install(f"{self.folder}/venv")
        self.run_example(until=b"recorded\n", python=f"{self.folder}/venv/bin/python")
        seconds = time.monotonic() - start
        print(f"\npip install to the first durable step: {seconds:.1f} s", file=sys.stderr)
        self.assertLess(seconds, 30)

    def test_a_program_imports_and_starts_a_node_within_a_second(self) -> None:
        times = []
        for _ in range(5):
            start = time.monotonic()
            example = self.run_example(until=b"started\n")
            times.append(time.monotonic() - start)
            example.kill()
            example.wait()
            shutil.rmtree(self.folder / "data")
        print(f"\nimport and start, median of five: {statistics.median(times):.2f} s", file=sys.stderr)
        # The best time, so that a busy machine does not fail the check.
        self.assertLess(min(times), 1)

    def test_an_order_survives_a_kill_without_being_charged_again(self) -> None:
        first = self.run_example(until=b"recorded\n", sleep=2)
        first.kill()
        first.wait()
        second = self.spawn(PYTHON, EXAMPLE, self.address, "2", stdout=subprocess.PIPE)
        output = second.communicate(timeout=30)[0].decode()
        self.assertEqual(second.returncode, 0)
        self.assertIn("['paid for kettle', 'paid for box']", output)
        self.assertNotIn("charging", output)

    def test_the_command_and_the_dashboard_show_a_sleeping_order(self) -> None:
        self.run_example(until=b"recorded\n")
        self.assertIn("paid for kettle", self.call("workflow", "describe", "order-17", "--json"))
        self.assertIn(b"<html", fetch(self.address, "/"))

    def test_the_task_worker_is_included(self) -> None:
        subprocess.run([PYTHON, "-c", "from flotilla import Worker"], check=True)

    def test_https_trusts_the_system_wherever_it_keeps_its_authorities(self) -> None:
        debian, fedora = "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
        Path(debian).unlink(missing_ok=True)
        certificate = self.make_certificate("server")
        self.start_node()
        self.assertFalse(self.delivers_to(certificate))
        for bundle in Path(debian), Path(fedora), Path("/etc/ssl/ca-bundle.pem"):
            bundle.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(certificate, bundle)
            self.start_node()
            self.assertTrue(self.delivers_to(certificate), bundle)
            bundle.unlink()

    def test_without_tzdata_a_named_time_zone_is_rejected_and_an_offset_works(self) -> None:
        shutil.rmtree("/usr/share/zoneinfo")
        self.run_example(until=b"started\n")
        create = [self.command, "schedule", "create", "daily", "order", '--input="tea"', "--cron=0 9 * * *"]
        create.append(f"--http={self.address}")
        refusal = subprocess.run([*create, "--time-zone=Europe/Berlin"], capture_output=True, text=True, check=False)
        self.assertIn("tzdata", refusal.stderr)
        subprocess.run([*create, "--time-zone=UTC+2"], check=True, stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    if sys.argv[1:] != ["--in-bare-system"]:
        sys.exit("This deletes files of the system. Use: scripts/wheel --check")
    install("/venv")
    os.environ["FLOTILLA"] = "/venv/bin/flotilla"
    unittest.main(argv=sys.argv[:1])
