"""TLS, API keys and encrypted payloads."""

import asyncio
import json

import pytest

import jobs
import muster
from harness import WorkerProcess
from muster_harness import TIMEOUT, Cluster, run_cli


def test_tls_with_keys_and_client_certificates(tmp_path, monkeypatch):
    run_cli(tmp_path, "tls", "init")
    run_cli(tmp_path, "tls", "issue", 1, "--host", "127.0.0.1")
    run_cli(tmp_path, "tls", "issue", "--client", "shop")
    settings = "[tls]\n[identity]\nrequired = true"
    with Cluster(tmp_path, 1, settings) as cluster:
        cluster.create_admin_key()
        key = cluster.variables["MUSTER_KEY"]
        connection = {"address": cluster.address, "ca": tmp_path / "tls/ca.pem", "timeout": TIMEOUT}
        with WorkerProcess(tmp_path, MUSTER_ADDRESS=cluster.address, MUSTER_CA="tls/ca.pem", MUSTER_KEY=key):
            assert muster.Client(**connection, key=key).enqueue(jobs.add.prepare(a=1)).result(TIMEOUT) == 2
        [job] = muster.Client(**connection, key=key).list_jobs()
        assert job.enqueued_by == "admin"
        with pytest.raises(muster.NotDone) as anonymous:
            muster.Client(**connection).enqueue(jobs.add.prepare(a=1))
        assert anonymous.value.code == "UNAUTHENTICATED"
        with pytest.raises(muster.NotDone, match="NO_NODE_REACHABLE"):
            muster.Client(address=cluster.address, key=key, timeout=0.5).enqueue(jobs.add.prepare(a=1))

        # `ca` adds to the system's trust store.
        run_cli(tmp_path, "tls", "init", "--dir", "unrelated")
        monkeypatch.setenv("SSL_CERT_FILE", str(connection["ca"]))
        assert muster.Client(**{**connection, "ca": tmp_path / "unrelated/ca.pem"}, key=key).list_jobs()
        monkeypatch.delenv("SSL_CERT_FILE")

        # Each new connection reads the file again.
        replaced = muster.Client(**{**connection, "ca": tmp_path / "unrelated/ca.pem"}, key=key)
        assert replaced._connection.config.has_key
        (tmp_path / "unrelated/ca.pem").write_text(connection["ca"].read_text())
        assert replaced.list_jobs()

        cluster.kill(1)
        config = tmp_path / "cluster.toml"
        config.write_text(config.read_text().replace("[tls]", "[tls]\nclient_certificates = true"))
        cluster.start(1)
        files = {"certificate": tmp_path / "tls/client-shop.pem", "private_key": tmp_path / "tls/client-shop.key"}
        assert len(muster.Client(**connection, **files, key=key).list_jobs()) == 1


def test_tenant_creation_can_be_repeated(tmp_path):
    with Cluster(tmp_path, 1, "[identity]\nrequired = true") as cluster:
        cluster.create_admin_key()
        admin = muster.Client(address=cluster.address, key=cluster.variables["MUSTER_KEY"], timeout=TIMEOUT)
        assert [admin.ensure_tenant("other") for _ in range(2)] == [True, False]
        cluster.cli("tenant", "create", "template", "--weight", 7)
        role = ("--role", "provisioner", "--prefix", "customer-", "--template", "template")
        key = cluster.cli("key", "create", "--name", "signup", *role).strip()
        client = muster.Client(address=cluster.address, key=key, timeout=TIMEOUT)
        assert client.ensure_tenant("customer-1")
        assert not asyncio.run(client.aensure_tenant("customer-1"))
        assert json.loads(cluster.cli("tenant", "show", "customer-1", "-o", "json"))["weight"] == 7
        for name in ("other", "missing"):
            with pytest.raises(muster.NotDone, match=r"OUT_OF_RANGE.*prefix of this key"):
                client.ensure_tenant(name)


def test_compression_precedes_encryption(app, start_worker, queue, tmp_path):
    keyring = str(tmp_path / "keyring")
    run_cli(tmp_path, "keyring", "create", keyring)
    app.configure(keyring=keyring)
    start_worker(MUSTER_KEYRING=keyring)
    handle = app.enqueue(muster.NewJob("reverse", b"ab" * 10_000, queue=queue, compress=True))
    job = handle.wait(TIMEOUT)
    assert (job.payload, job.result_bytes) == (b"ab" * 10_000, b"ba" * 10_000)
    stored = job._message.payload
    assert "encrypted" in stored.content_type and len(stored.data) < 100


def test_encrypted_jobs_are_opaque_to_the_cluster_and_readable_by_the_cli(app, cluster, start_worker, queue, tmp_path):
    keyring = str(tmp_path / "keyring")
    run_cli(tmp_path, "keyring", "create", keyring)
    app.configure(keyring=keyring)
    start_worker(MUSTER_KEYRING=keyring)
    staged, failed = jobs.stages.using(queue=queue).enqueue("card 4711"), jobs.fail.using(queue=queue).enqueue("plain")
    assert staged.result(TIMEOUT) == [1, {"word": "card 4711"}]
    assert staged.get().history[0].log == ["WARNING jobs: processing card 4711"]
    assert failed.wait(TIMEOUT).error.message == "'card 4711'"
    assert failed.get().error.details.endswith("KeyError: 'card 4711'\n")

    assert staged.replay().result(TIMEOUT) == [1, {"word": "card 4711"}]

    keyless = muster.Client(address=cluster.address, timeout=TIMEOUT)
    for handle in (staged, failed):
        assert b"card 4711" not in keyless.handle(handle.id).get()._message.SerializeToString()
        assert "card 4711" in cluster.cli("job", "get", handle.id, MUSTER_KEYRING=keyring)
    with pytest.raises(muster.DecryptionError, match="no keyring"):
        keyless.handle(staged.id).result(TIMEOUT)

    from_cli = cluster.cli("job", "enqueue", "add", "--payload", '{"a": 2}', "--queue", queue, MUSTER_KEYRING=keyring)
    assert app.handle(from_cli.strip()).result(TIMEOUT) == 3
