import os
import re
import signal

import pytest


def declare(checkout, *rows, build="true"):
    """Replaces the stages and the build, and commits the result."""
    checkout.write("scripts/setup", "#!/bin/sh\n")
    checkout.write(".gitignore", "target\n")
    table = [f"build  -  prepare  {build}", "tools  -  prepare  true", *rows, ""]
    checkout.write("scripts/lib/stages.txt", "\n".join(table))
    checkout.run("bash", "-c", "git init && git add . && git -c user.name=a -c user.email=a@localhost commit -m a")


def started(output):
    return [name for name in re.findall(r"(\S+): started", output) if name not in ("build", "tools")]


@pytest.mark.parametrize("failure", ["false; true", "false | true", "exit 255"])
def test_failed_stage_fails_the_run_after_the_others(checkout, failure):
    declare(checkout, f"a  test  shared  echo why; {failure}", "b  test  shared  true", "c  test  alone  true")
    output = checkout.run("scripts/test", status=1)
    assert "why\n" in output
    assert re.search(r"^a +FAILED .*\nb +passed .*\nc +passed +\d+ s +\d+ s$", output, re.MULTILINE)
    assert output.endswith("scripts/check a\n")


def test_failed_build_runs_no_tests(checkout):
    declare(checkout, "a  test  shared  true", build="false")
    assert started(checkout.run("scripts/test", status=1)) == []


def test_shared_stages_run_concurrently(checkout, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    declare(checkout, "a  test  shared  echo hello >~/pipe", "b  test  shared  cat ~/pipe")
    assert "hello" in checkout.run("scripts/test")


def test_missing_tool_skips_a_stage_except_in_ci(checkout):
    declare(checkout, "a  test  shared  false  jq", "b  test  shared  ! can_run 'a part' curl  curl?")
    summary = checkout.run("scripts/test").partition("Result")[2]
    assert "Skipped the stage a (missing: jq)\nSkipped a part (missing: curl)\n" in summary
    assert checkout.run("scripts/test", status=1, CI="true").endswith("scripts/check a b\n")


def test_check_resumes_until_the_sources_change(checkout):
    interrupt = "[ -e ~/seen ] || { touch ~/seen; trap true TERM; kill -TERM 0; }"
    declare(checkout, "a  slow  alone  true", f"b  slow  alone  {interrupt}", "c  slow  alone  true")
    assert started(checkout.run("scripts/check", status=-signal.SIGTERM)) == ["a", "b"]
    assert started(checkout.run("scripts/check")) == ["b", "c"]
    assert started(checkout.run("scripts/check")) == []
    assert started(checkout.run("scripts/check", "b")) == ["b"]
    assert started(checkout.run("scripts/check", "--restart")) == ["a", "b", "c"]
    assert "passed" not in checkout.run("scripts/check", "--list", MUSTER_SEED="2")
    for changed in ["untracked", "Cargo.lock"]:
        assert "passed" in checkout.run("scripts/check", "--list")
        checkout.write(changed, "new")
        assert "passed" not in checkout.run("scripts/check", "--list")
        (checkout.root / changed).unlink()


def test_check_repeats_a_stage_once_its_optional_tool_is_installed(checkout):
    declare(checkout, "a  slow  alone  true  jq?")
    assert started(checkout.run("scripts/check")) == ["a"]
    assert started(checkout.run("scripts/check")) == []
    checkout.program("jq")
    assert started(checkout.run("scripts/check")) == ["a"]


def test_unknown_stage_is_rejected(checkout):
    assert "unknown stage or group pyton" in checkout.run("scripts/check", "rust", "pyton", status=1)
