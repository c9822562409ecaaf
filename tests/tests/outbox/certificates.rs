//! Compares the URLs and certificates that the outbox commands accept with those that `psql` accepts.

use std::process::{Command, Stdio};

use muster_bench::Postgres;
use muster_tests::{CommandOutput, free_ports, muster};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;

/// A shell script that creates test certificates in the ways that the PostgreSQL manual describes. OpenSSL 3.2 and
/// later need an option to create X.509 version 1 certificates, and recent versions reject a negative validity period.
const CERTIFICATES: &str = r#"
set -e
v1=$(openssl req -help 2>&1 | grep -o -e -x509v1 || true)
expired='-days -1'
if openssl x509 -help 2>&1 | grep -q -e -not_after; then expired='-not_before 20200101000000Z -not_after 20200102000000Z'; fi
key() { openssl ecparam -genkey -name prime256v1 -noout -out $1.key; chmod 600 $1.key; }
root() { name=$1 subject=$2; shift 2; key $name; openssl req -new -x509 -key $name.key -subj /CN=$subject -out $name.crt "$@"; }
issue() {
    key $1
    openssl req -new -key $1.key -subj /CN=$2 -out $1.csr
    if [ -n "$4" ]; then
        echo "$4" >$1.ext
        openssl x509 -req -in $1.csr -CA $3.crt -CAkey $3.key -extfile $1.ext -out $1.crt
    elif [ -n "$v1" ]; then
        openssl req -config /dev/null -x509v1 -in $1.csr -CA $3.crt -CAkey $3.key -out $1.crt
    else
        openssl x509 -req -in $1.csr -CA $3.crt -CAkey $3.key -out $1.crt
    fi
}
root ca authority
root impostor authority
root constrained constrained -addext 'nameConstraints=critical,permitted;DNS:other.test'
root self db.shop.test
root twin db.shop.test
issue v1 db.shop.test ca
openssl x509 -in v1.crt -noout -text | grep -q 'Version: 1'
issue client certified ca
issue wildcard '*.shop.test' ca basicConstraints=CA:FALSE
issue renamed db.shop.test ca subjectAltName=DNS:other.test
issue outside db.shop.test constrained basicConstraints=CA:FALSE
issue outside-v1 db.shop.test constrained
root no-signing no-signing -addext keyUsage=digitalSignature
issue by-no-signing db.shop.test no-signing
key pinned
openssl req -new -key pinned.key -subj /CN=staging.test -out pinned.csr
echo basicConstraints=CA:FALSE >pinned.ext
openssl x509 -req -in pinned.csr -signkey pinned.key -extfile pinned.ext -out pinned.crt
issue by-pinned db.shop.test pinned
openssl x509 -in ca.crt -signkey ca.key $expired -out expired-ca.crt
cp self.key expired.key
openssl x509 -in self.crt -signkey self.key $expired -out expired.crt
"#;

const ACCESS: &str = "host all postgres 127.0.0.1/32 trust\nhostssl all certified 127.0.0.1/32 cert";

struct Server {
    postgres: Postgres,
    dir: TempDir,
}

impl Server {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let created = Command::new("sh")
            .args(["-c", CERTIFICATES])
            .current_dir(&dir)
            .output()
            .unwrap();
        assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
        let mut postgres = Postgres::create(&std::env::temp_dir(), free_ports(1)[0]).unwrap();
        postgres.write_file("postgresql.auto.conf", "fsync = off").unwrap();
        postgres.write_file("pg_hba.conf", ACCESS).unwrap();
        postgres.start().await.unwrap();
        let schema = muster(&["outbox", "schema"], &[]).await.assert_success().stdout;
        let statements = schema + "CREATE USER certified IN ROLE postgres";
        let connection = postgres.connect().await.unwrap();
        connection.client.batch_execute(&statements).await.unwrap();
        Self { postgres, dir }
    }

    /// Restarts PostgreSQL with the named TLS certificate and additional settings.
    async fn present(&mut self, name: &str, settings: &str) {
        self.postgres.crash();
        for (source, target) in [
            (format!("{name}.crt"), "server.crt"),
            (format!("{name}.key"), "server.key"),
            ("ca.crt".to_owned(), "ca.crt"),
        ] {
            let text = std::fs::read_to_string(self.dir.path().join(source)).unwrap();
            self.postgres.write_file(target, &text).unwrap();
        }
        let settings = format!("fsync = off\nssl = on\nssl_ca_file = 'ca.crt'\n{settings}");
        self.postgres.write_file("postgresql.auto.conf", &settings).unwrap();
        self.postgres.start().await.unwrap();
    }

    /// Returns a PostgreSQL URL that has `host` as its host name but connects to the local test server. In `query`, `~`
    /// stands for the directory of the certificates.
    fn url(&self, host: &str, query: &str) -> String {
        let query = query.replace('~', self.dir.path().to_str().unwrap());
        format!(
            "postgres://postgres@{host}:{}/postgres?hostaddr=127.0.0.1&{query}",
            self.postgres.port()
        )
    }

    /// Asserts that `psql` and `muster outbox list` both accept the URL, or both reject it.
    async fn compare(&self, url: &str, options: &[&str], accepted: bool) {
        let mut psql = Command::new(self.postgres.program("psql"));
        psql.args(["-Xw", "-c", "SELECT", url])
            .env_clear()
            .env("HOME", self.dir.path());
        let output = psql.stdin(Stdio::null()).output().unwrap();
        assert_eq!(output.status.success(), accepted, "{url}: {output:?}");
        let listed = outbox("list", url, options).await;
        assert_eq!(listed.code, Some(i32::from(!accepted)), "{listed:?}");
    }
}

async fn outbox(command: &str, url: &str, options: &[&str]) -> CommandOutput {
    let arguments = [&["outbox", command, "--database", url], options].concat();
    muster(&arguments, &[("MUSTER_ADDRESS", "127.0.0.1:1")]).await
}

#[tokio::test]
async fn verify_full_accepts_the_same_certificates_as_psql() {
    let mut server = Server::start().await;
    let tls_1_2 = "ssl_max_protocol_version = 'TLSv1.2'";
    let host = "db.shop.test";
    for (certificate, settings, cases) in [
        (
            "self",
            "",
            &[
                (host, "self", true),
                ("other.test", "self", false),
                (host, "twin", false),
            ][..],
        ),
        (
            "v1",
            "",
            &[
                (host, "ca", true),
                ("other.test", "ca", false),
                (host, "impostor", false),
                (host, "expired-ca", false),
            ],
        ),
        ("v1", tls_1_2, &[(host, "ca", true)]),
        (
            "wildcard",
            "",
            &[
                (host, "ca", true),
                ("a.db.shop.test", "ca", false),
                (host, "impostor", false),
            ],
        ),
        ("renamed", tls_1_2, &[("other.test", "ca", true), (host, "ca", false)]),
        ("outside", "", &[(host, "constrained", false)]),
        ("outside-v1", "", &[(host, "constrained", false)]),
        ("by-no-signing", "", &[(host, "no-signing", false)]),
        ("by-pinned", "", &[(host, "pinned", false)]),
        ("expired", "", &[(host, "expired", false)]),
    ] {
        server.present(certificate, settings).await;
        for (host, root, accepted) in cases {
            let url = server.url(host, &format!("sslmode=verify-full&sslrootcert=~/{root}.crt"));
            server.compare(&url, &[], *accepted).await;
        }
    }

    server.present("v1", "").await;
    let query = "sslmode=verify-full&sslrootcert=~/ca.crt&user=certified&sslcert=~/client.crt";
    for (key, accepted) in [("client", true), ("self", false)] {
        let url = server.url(host, &format!("{query}&sslkey=~/{key}.key"));
        server.compare(&url, &[], accepted).await;
    }
}

#[tokio::test]
async fn weaker_ssl_modes_follow_libpq_only_with_flag() {
    let mut server = Server::start().await;
    let libpq = ["--libpq-sslmode"];
    for (mode, accepted) in [("allow", true), ("prefer", true), ("require", false)] {
        let url = server.url("other.test", &format!("sslmode={mode}"));
        server.compare(&url, &libpq, accepted).await;
    }
    server.present("v1", "").await;
    for (query, accepted) in [
        ("sslmode=prefer", true),
        ("sslmode=require", true),
        ("sslmode=require&sslrootcert=~/impostor.crt", false),
        ("sslmode=verify-ca&sslrootcert=~/ca.crt", true),
        ("sslmode=verify-ca&sslrootcert=~/impostor.crt", false),
        ("sslmode=verify-full&sslrootcert=~/ca.crt", false),
    ] {
        let url = server.url("other.test", query);
        server.compare(&url, &libpq, accepted).await;
        outbox("list", &url, &[])
            .await
            .assert_failure(&["invalid peer certificate"]);
    }
}

#[tokio::test]
async fn relay_exits_and_suggests_fix_for_wrong_tls_setting() {
    let mut server = Server::start().await;
    let url = server.url("db.shop.test", "sslmode=require");
    outbox("relay", &url, &[]).await.assert_failure(&["sslmode=disable"]);
    server.present("renamed", "").await;
    for (host, root, remedy) in [
        ("other.test", "impostor", "set sslrootcert"),
        ("db.shop.test", "ca", "--libpq-sslmode"),
    ] {
        let url = server.url(host, &format!("sslmode=verify-ca&sslrootcert=~/{root}.crt"));
        outbox("relay", &url, &[]).await.assert_failure(&[remedy]);
    }
    // The server's CA did not issue this client certificate.
    let query = "sslrootcert=~/ca.crt&sslcert=~/self.crt&sslkey=~/self.key";
    let url = server.url("other.test", query);
    outbox("relay", &url, &[]).await.assert_failure(&["set sslcert"]);
}

#[tokio::test]
async fn libpq_parameters_are_accepted_or_named_in_the_error() {
    let server = Server::start().await;
    let accepted = "sslmode=disable&client_encoding=UTF8&gssencmode=disable&keepalives_count=3&sslcompression=0\
        &fallback_application_name=shop&target_session_attrs=primary";
    server.compare(&server.url("db.shop.test", accepted), &[], true).await;
    for (name, value) in [
        ("sslcrl", "a.crl"),
        ("gssencmode", "require"),
        ("connect_timeout", "soon"),
    ] {
        let url = server.url("db.shop.test", &format!("{name}={value}"));
        outbox("list", &url, &[]).await.assert_failure(&[name]);
    }
}

/// With `sslnegotiation=direct`, the TLS handshake must offer the ALPN protocol `postgresql`. Only PostgreSQL 17 and
/// later support direct negotiation, so this test inspects the client's first message instead.
#[tokio::test]
async fn direct_negotiation_offers_the_postgresql_protocol() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!(
        "postgres://app@{}?sslmode=require&sslnegotiation=direct",
        listener.local_addr().unwrap()
    );
    let hello = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut header = [0; 5];
        stream.read_exact(&mut header).await.unwrap();
        let mut record = vec![0; u16::from_be_bytes([header[3], header[4]]).into()];
        stream.read_exact(&mut record).await.unwrap();
        record
    };
    let (hello, _) = tokio::join!(hello, outbox("list", &url, &[]));
    assert!(hello.windows(11).any(|bytes| bytes == b"\x0apostgresql"));
}
