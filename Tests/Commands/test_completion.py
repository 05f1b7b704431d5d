"""flotilla completion."""

import subprocess
from pathlib import Path

from fleet import CommandTest
from processes import PATIENCE, Settings, run


class Completion(CommandTest):
    def test_the_script_for_each_shell_knows_commands_and_options(self):
        for shell in ["bash", "zsh", "fish"]:
            script = run("completion", shell).output
            for word in ["backup", "reset-time", "accept-loss"]:
                self.assertIn(word, script, shell)

    def test_bash_loads_its_script(self):
        script = run("completion", "bash").output + "\ncomplete -p"
        loaded = subprocess.run(["bash"], input=script, capture_output=True, text=True, timeout=PATIENCE, check=False)
        self.assertEqual(loaded.stdout.split()[-1:], [Path(Settings.executable).name], loaded.stderr)
