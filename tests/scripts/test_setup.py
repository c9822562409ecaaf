import pytest


@pytest.mark.parametrize(
    ("system", "manager", "command"),
    [
        ("Linux", "apt-get", "sudo apt-get install -y --no-install-recommends g++ make nodejs npm redis-server"),
        ("Linux", "dnf", "sudo dnf install -y --setopt=strict=0 gcc-c++ make nodejs npm redis"),
        ("Linux", "pacman", "sudo pacman -S --needed --noconfirm gcc make nodejs npm valkey"),
        ("Darwin", "brew", "brew install make node redis"),
    ],
)
def test_one_command_installs_everything_missing(checkout, system, manager, command):
    checkout.program("uname", f"echo {system}")
    checkout.program(manager)
    checkout.write("llvm/libclang.so.19.1", "")
    output = checkout.run("scripts/setup", "node", "redis-server", "git", status=1, LIBCLANG_PATH="llvm")
    assert f"run: {command}\n" in output
    assert output.count("lacks") == 1
    assert "rustup" in output


def test_libclang_path_must_contain_the_c_library(checkout):
    checkout.write("llvm/libclang-cpp.so.19.1", "")
    assert "LIBCLANG_PATH is llvm" in checkout.run("scripts/setup", status=1, LIBCLANG_PATH="llvm")


def test_every_tool_of_a_stage_is_declared(checkout):
    tools = checkout.run("bash", "-c", ". scripts/lib.sh; rows stages | awk -F '  +' '{ print $5 }'")
    declared = checkout.run("bash", "-c", ". scripts/lib.sh; rows tools | awk -F '  +' 'NF == 7 { print $1 }'")
    assert {"python", "node"} < set(tools.replace("?", "").split()) <= set(declared.split())


def test_postgres_directory_must_have_the_client_programs(checkout):
    for name in ["postgres", "initdb"]:
        checkout.program(name, "echo postgres '(PostgreSQL)' 17.2")
    detect = ". scripts/lib.sh; has postgres; echo $MUSTER_POSTGRES_BIN"
    assert checkout.run("bash", "-c", detect) != f"{checkout.bin}\n"
    for name in ["psql", "pg_basebackup"]:
        checkout.program(name)
    assert checkout.run("bash", "-c", detect) == f"{checkout.bin}\n"


def test_interrupted_installation_is_repeated(checkout):
    install = ". scripts/lib.sh; install_conda tool package || echo continued"
    # micromamba exits successfully after Ctrl-C.
    checkout.program("micromamba", 'mkdir -p "$5"; trap "" INT; kill -INT 0')
    assert "continued" not in checkout.run("bash", "-c", install, status=130)
    checkout.program("micromamba", 'mkdir -p "$5"')
    assert "installing package" in checkout.run("bash", "-c", install)
    assert checkout.run("bash", "-c", install) == ""


def test_libclang_needs_its_own_libraries(checkout):
    checkout.write("llvm/libclang.so.13", "")
    checkout.program("ldd", "echo 'libLLVM.so.23.1 => not found'")
    assert "no libclang that can be loaded" in checkout.run("scripts/setup", status=1, LIBCLANG_PATH="llvm")


@pytest.mark.parametrize(("variable", "value"), [("MUSTER_CACHE", "/dev/null/cache"), ("CXX", "no-compiler")])
def test_invalid_variable_is_named(checkout, variable, value):
    assert f"error: {variable} is {value}" in checkout.run("scripts/setup", status=1, **{variable: value})
