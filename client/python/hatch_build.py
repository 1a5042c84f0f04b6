"""Puts the program sealmq into the wheel.

It compiles the program for this machine with Go. `make packages` instead names a finished program in
$SEALMQ_WHEEL_PROGRAM, its platform, such as linux/arm64, in $SEALMQ_WHEEL_PLATFORM, and the file with the licences of
its libraries in $SEALMQ_WHEEL_LICENSES.
"""

import os
import platform
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

REPOSITORY = Path(__file__).resolve().parents[2]

# The program is static, so it runs with any C library. Go needs macOS 13.
TAGS = {
    "linux/amd64": "manylinux2014_x86_64.manylinux_2_17_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux2014_aarch64.manylinux_2_17_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_13_0_x86_64",
    "darwin/arm64": "macosx_13_0_arm64",
}
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


class ProgramHook(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._scratch = tempfile.TemporaryDirectory()
        machine = platform.machine()
        target = os.environ.get("SEALMQ_WHEEL_PLATFORM") or f"{sys.platform}/{ARCHITECTURES.get(machine, machine)}"
        build_data["extra_metadata"][str(REPOSITORY / "LICENSE")] = "LICENSE"
        if "SEALMQ_WHEEL_LICENSES" in os.environ:
            build_data["extra_metadata"][os.environ["SEALMQ_WHEEL_LICENSES"]] = "THIRD-PARTY"
        if target not in TAGS:
            self.app.display_warning(f"sealmq has no program for {target}, so it works only with a running sidecar")
            return
        program = os.environ.get("SEALMQ_WHEEL_PROGRAM") or compile_program(target, Path(self._scratch.name))
        if version == "editable":  # Such an install imports the package from the checkout.
            place = Path(__file__).parent / "sealmq" / "bin"
            place.mkdir(exist_ok=True)
            shutil.copy(program, place / "sealmq")
            return
        build_data["force_include"][program] = "sealmq/bin/sealmq"
        build_data["tag"] = f"py3-none-{TAGS[target]}"
        build_data["pure_python"] = False

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()


def compile_program(target: str, directory: Path) -> str:
    if not shutil.which("go") or not (REPOSITORY / "go.mod").exists():
        raise RuntimeError("building sealmq needs Go and the whole repository. A wheel of make packages needs neither")
    program = str(directory / "sealmq")
    system, architecture = target.split("/")
    environment = {**os.environ, "CGO_ENABLED": "0", "GOOS": system, "GOARCH": architecture}
    command = ["go", "build", "-trimpath", "-ldflags=-s -w", "-o", program, "./cmd/sealmq"]
    subprocess.run(command, cwd=REPOSITORY, env=environment, check=True)
    return program
