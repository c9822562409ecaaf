use std::collections::BTreeSet;

use clap::{CommandFactory, FromArgMatches, Parser};

use super::*;

#[derive(Debug, Parser)]
struct Muster {
    #[command(subcommand)]
    command: Command,
}

/// Parses a command line in the same way as the binary.
fn parse<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<Muster, clap::Error> {
    let command = crate::reject_empty_values(Muster::command());
    let matches = command.try_get_matches_from(std::iter::once("muster").chain(words))?;
    Muster::from_arg_matches(&matches)
}

#[test]
fn clap_definition_is_consistent() {
    Muster::command().debug_assert();
}

#[test]
fn valid_command_lines_parse() {
    let lines = [
        "job enqueue mail",
        "job enqueue mail --queue q --payload {} --delay 5s --priority high --key k --max-attempts 3 --wait",
        "job enqueue mail --payload - --run-at 2026-01-31T08:00:00Z",
        "job list --state dead,retrying --kind mail --limit 5 -o json",
        "job get 0190a5d2-0000-7000-8000-000000000001 --address http://a:1,http://b:2 --tenant docs",
        "job get 0190a5d2-0000-7000-8000-000000000001 --payload",
        "job get 0190a5d2-0000-7000-8000-000000000001 --result --stale",
        "job wait 0190a5d2-0000-7000-8000-000000000001 --timeout 1m",
        "job cancel 0190a5d2-0000-7000-8000-000000000001 0190a5d2-0000-7000-8000-000000000002",
        "job cancel --queue mail --kind send --state available,running -o json",
        "job cancel --kind send",
        "job redrive 0190a5d2-0000-7000-8000-000000000001",
        "job redrive --queue mail --kind send --limit 10 -o json",
        "job redrive 0190a5d2-0000-7000-8000-000000000001 --from-step charge",
        "job signal 0190a5d2-0000-7000-8000-000000000001 approval",
        "job signal 0190a5d2-0000-7000-8000-000000000001 approval -p {} --signal-id review-17 -o json",
        "job watch 0190a5d2-0000-7000-8000-000000000001",
        "job logs 0190a5d2-0000-7000-8000-000000000001 --follow --attempt 2 -o json",
        "job explain 0190a5d2-0000-7000-8000-000000000001",
        "job explain 0190a5d2-0000-7000-8000-000000000001 --stale -o json",
        "job unroutable -o json",
        "job set-priority high 0190a5d2-0000-7000-8000-000000000001 0190a5d2-0000-7000-8000-000000000002",
        "job set-priority bulk --queue mail --state available,retrying",
        "tenant create docs --priority-order strict",
        "tenant set docs --priority-order 10s",
        "job enqueue mail --require gpu=a100 --require zone=1 --prefer disk=fast",
        "schedule create nightly --cron @daily --zone Europe/Berlin report",
        "schedule create poll --every 90s --overlap allow --catch-up all:3 fetch --queue q --payload {}",
        "schedule create late --cron @hourly --except holidays --jitter 5m --catch-up last:2h fetch --limit-key 3*disk",
        "schedule list -o json",
        "schedule get nightly",
        "schedule preview nightly --count 3",
        "schedule preview --cron @daily --zone Europe/Berlin --after 2026-03-28T00:00:00Z",
        "schedule pause nightly --note migration",
        "schedule resume nightly",
        "schedule trigger nightly",
        "schedule backfill nightly --from 7d --until 1d --dry-run",
        "schedule apply schedules.toml --dry-run --prune",
        "schedule delete nightly",
        "schedule calendar set holidays 2026-12-25 2026-12-26",
        "schedule calendar list",
        "schedule calendar delete holidays",
        "kind list",
        "dead groups -o json",
        "dead list --group 0123456789abcdef --limit 5",
        "dead discard --group other --dry-run",
        "dead redrive --group other --rate 50/s --limit 10 --no-wait",
        "dead redrive --group 0123456789abcdef --merge {} -o json",
        "dead redrive --group other --keep-steps",
        "dead redrives -o json",
        "dead stop 0123456789abcdef",
        "kind pause mail --note bug",
        "kind resume mail",
        "queue list",
        "queue pause mail --note migration",
        "queue weight mail 300",
        "queue weight mail --none",
        "job enqueue mail --slots 4",
        "queue resume mail",
        "job enqueue mail --limit-key stripe:acct_7 --limit-key 3*disk --cost 2 --ordering-key account:7 --ordering strict",
        "queue held mail",
        "queue release mail account:7",
        "tenant create docs --weight 300 --payload-max 2MiB",
        "tenant set docs --weight 100",
        "tenant set docs --jobs-max 1000 --bytes-max 2GiB --enqueue-rate 100/s --enqueue-burst 20",
        "tenant set docs --jobs-max none --bytes-max none --enqueue-rate none --enqueue-burst none",
        "tenant show docs --stale",
        "limit set key stripe:* --rate 100/s --burst 20 --concurrency 5 --note contract",
        "limit set tenant --concurrency 5 --tenants *",
        "limit set cluster --rate 30/m",
        "limit set key vip --unlimited",
        "limit list --all-tenants -o json",
        "limit explain queue mail",
        "limit explain cluster",
        "limit delete key stripe:* --tenants acme",
        "limit open stripe:acct_7",
        "tenant list",
        "tenant suspend docs --note unpaid --cancel-running",
        "tenant resume docs",
        "tenant export docs docs.jsonl --without-payloads",
        "tenant purge docs --yes",
        "job list --stale",
        "queue list --stale -o json",
        "key create --tenant shop --role producer --name ci --expires 90d",
        "key create --grant shop=producer --grant docs=viewer",
        "key create --role operator --all-tenants -o json",
        "key list --all-tenants",
        "key revoke 00000000abc",
        "admin init --config c.toml --node 1 --name ada",
        "tenant keep docs succeeded=1h mail:any=forever",
        "job enqueue mail --tag urgent --tag eu --correlation-id order-7",
        "job list --tag urgent --ended-after 2h",
        "history show",
        "audit list --by ada --action PauseQueue --object mail --after 2h --limit 5 -o json",
        "audit export audit.csv --format csv --before 1d --tenant shop",
        "audit verify",
        "audit set --keep 365d --bytes-max 2GiB",
        "history purge --kind send --state dead,succeeded --ended-before 7d --dry-run",
        "history purge --all",
        "history set --keep any=1h,mail:dead=forever --disk-percent none --bytes-max 20GiB",
        "cluster status",
        "stats --since 1h --tenant docs -o json",
        "stats --all-tenants --stale",
        "top --every 500ms -t docs",
        "cluster recover --config c.toml --node 1 --lost 2,3",
        "cluster recover --node 1 --inspect",
        "cluster recover --node 1 --lost 2,3,5 --survivor 4=7.2.1000 --dry-run",
        "keyring create keys.json",
        "keyring rotate keys.json -o json",
        "job get 0190a5d2-0000-7000-8000-000000000001 --keyring keys.json",
        "backup create",
        "backup status -o json",
        "backup keygen backup.key",
        "backup keygen restore.key --encryption",
        "backup verify --decrypt-key restore.key --decrypt-key old.key",
        "backup list --url /backups --any-signer",
        "backup verify 00000000000000000042-abcdef01 --verify-key backup.pub",
        "backup restore --config c.toml --node 1 --at 2026-01-31T08:00:00Z",
        "backup restore --all-nodes --at 12345 --unsigned",
        "backup restore --node 2 --at 9 --cluster-id 0a --begin-index 99",
        "backup prune --keep 3 --keep-for 2d --dry-run",
        "cluster add 4 --api 127.0.0.1:7004 --peer 127.0.0.1:7104 --learner --ttl 1h",
        "cluster add 4 --api 127.0.0.1:7004 --peer 127.0.0.1:7104 --metrics 127.0.0.1:7204",
        "cluster replace 3 4 --api 127.0.0.1:7004 --peer 127.0.0.1:7104 --no-wait",
        "cluster remove 4",
        "cluster promote 4 --no-wait",
        "cluster demote 4",
        "cluster set-address 4 --peer 127.0.0.1:7114",
        "cluster set-address 4 --api 127.0.0.1:7014",
        "cluster abort --reason slow",
        "cluster drain 2 --note disk",
        "cluster undrain 2",
        "cluster transfer-leader 3",
        "cluster token create --node 4 --ttl 5m",
        "cluster token list",
        "cluster token revoke --node 4",
        "cluster upgrade",
        "cluster upgrade --to 2",
        "cluster upgrade --check",
        "worker list",
        "worker drain press-1 -o json",
        "job run-now 0190a5d2-0000-7000-8000-000000000001 0190a5d2-0000-7000-8000-000000000002",
        "job run-now --queue mail --state retrying --dry-run",
        "job delete 0190a5d2-0000-7000-8000-000000000001",
        "job watch",
        "job watch --queue mail --tag vip --correlation-id order-7 -o json",
        "job redrive --state cancelled,expired --tag vip",
        "context set prod --address https://10.0.0.1:7001,https://10.0.0.2:7001 --ca ca.pem --key-file a.key --tenant docs",
        "context set prod --certificate a.pem --certificate-key a.key",
        "context use prod",
        "context list -o json",
        "context remove prod",
        "login --context prod",
        "login --oidc",
        "cluster status --context prod --ca ca.pem --key-file prod.key",
        "tls init --dir certificates",
        "tls issue 2 --host 10.0.0.2,jobs.example --host localhost --days 30",
        "tls issue --client billing",
        "tls show tls/ca.pem tls/node-1.pem -o json",
        "outbox schema --table app.outbox --tenant shop",
        "outbox relay --database postgres://app@db/shop --metrics 127.0.0.1:7301",
        "outbox retry --database postgres://app@db/shop --reason OUTCOME_UNKNOWN",
        "stats --by tenant,queue,kind --since 30d --all-tenants",
        "stats --kind send --from 2d --to 2026-01-31T08:00:00Z",
        "scaling --queue mail --target-wait 30s --slots-per-worker 8",
        "alert set errors --failure-rate 20% --min-attempts 10 --window 10m --per queue --webhook a --webhook b",
        "alert set nightly --schedule --notify-kind page --notify-queue ops",
        "alert set nightly --schedule report",
        "alert list --firing --all-tenants",
        "alert silence errors --for 1h --note deploy",
        "job debug 0190a5d2-0000-7000-8000-000000000001",
        "kind debug send --for 5m",
        "kind debug send --off",
        "job enqueue mail --debug --compress --backoff list:1s,10s,5m",
        "job list --idempotency-key k --id-suffix abcdef --origin replay",
        "job watch-token 0190a5d2-0000-7000-8000-000000000001 --ttl 5m --allow-cancel",
        "batch watch-token 0190a5d2-0000-7000-8000-000000000001",
        "workflow watch-token 0190a5d2-0000-7000-8000-000000000001",
        "usage --from 2026-01-01 --by tenant,day --csv",
        "usage waste --all-tenants -o json",
        "usage set-prices --currency EUR --slot-hour 0.05",
        "tenant history-quota shop 2GiB",
        "rollout start --kind send --build v2 --percent 10 --all-tenants --for-tenant shop",
        "rollout set --queue mail --percent 50",
        "rollout rollback --kind send",
        "job replay 0190a5d2-0000-7000-8000-000000000001",
        "job replay --kind send --ended-after 2h --rate 5/s --limit 10 --yes",
        "worker run send --build v2 -- cat",
        "completion fish",
    ];
    for line in lines {
        assert!(parse(line.split(' ')).is_ok(), "{line}");
    }
}

#[test]
fn invalid_command_lines_are_rejected() {
    let lines = [
        "job enqueue",
        "schedule create nightly --cron @daily",
        "schedule create nightly --cron @daily --every 5s report",
        "schedule create nightly --every 5s --overlap twice report",
        "schedule create nightly --every 5s --catch-up all report",
        "schedule preview",
        "schedule preview nightly --every 5s",
        "schedule backfill nightly",
        "job enqueue mail --delay 5",
        "job enqueue mail --delay 5s --run-at 2026-01-31T08:00:00Z",
        "job enqueue mail --priority urgent",
        "job get not-an-id",
        "job logs 0190a5d2-0000-7000-8000-000000000001 --attempt 0",
        "job list --state asleep",
        "job list --limit 0",
        "tenant set docs",
        "tenant set docs --enqueue-burst 5",
        "tenant set docs --jobs-max 0",
        "job enqueue mail --ordering strict",
        "job enqueue mail --limit-key 0*disk",
        "job enqueue mail --cost 0",
        "limit set key",
        "limit set key k",
        "limit set key k --concurrency 0",
        "limit set key k --rate 5/s --unlimited",
        "limit set key k --burst 5",
        "limit set galaxy --concurrency 5",
        "limit open",
        "tenant create docs --weight 0",
        "queue pause",
        "queue pause ",
        "job enqueue ",
        "queue weight mail",
        "queue weight mail 0",
        "queue weight mail 5 --none",
        "job enqueue mail --slots 0",
        "kind pause",
        "kind set mail",
        "queue set mail --max-attempts 0",
        "queue set --priority low",
        "job cancel",
        "job cancel --queue",
        "job cancel --queue=",
        "job cancel --kind=",
        "job cancel --state=",
        "job cancel --state asleep",
        "job cancel 0190a5d2-0000-7000-8000-000000000001 --kind send",
        "job run-now",
        "job run-now --queue=",
        "job run-now 0190a5d2-0000-7000-8000-000000000001 --dry-run",
        "job delete",
        "job watch 0190a5d2-0000-7000-8000-000000000001 --queue mail",
        "job redrive --state succeeded",
        "worker drain",
        "job redrive",
        "job redrive --queue=",
        "job redrive --from-step charge",
        "job redrive --kind send --from-step charge",
        "job signal 0190a5d2-0000-7000-8000-000000000001",
        "job signal 0190a5d2-0000-7000-8000-000000000001 ",
        "job redrive --new-id 0190a5d2-0000-7000-8000-000000000001",
        "job redrive 0190a5d2-0000-7000-8000-000000000001 --kind send",
        "job set-priority high",
        "job set-priority high --queue=",
        "job set-priority urgent --queue mail",
        "job set-priority high 0190a5d2-0000-7000-8000-000000000001 --queue mail",
        "tenant set docs --priority-order random",
        "job enqueue mail --require gpu",
        "job enqueue mail --tag a,b",
        "history purge",
        "audit set",
        "audit verify --known 17",
        "audit list --limit 0",
        "history purge --all --kind send",
        "history purge --ended-before yesterday",
        "history set",
        "history set --keep running=1h",
        "history set --keep=",
        "cluster add 4",
        "cluster add 4 --api localhost --peer 127.0.0.1:7104",
        "cluster remove",
        "cluster set-address 4",
        "cluster token create",
        "cluster upgrade --to 0",
        "key create",
        "key create --role king",
        "key create --grant shop",
        "key create --role viewer --grant shop=viewer",
        "key revoke",
        "outbox schema --table a;b",
        "outbox discard --database postgres://app@db/shop",
        "stats --since 1h --from 2d",
        "stats --by day",
        "alert set errors",
        "alert set errors --backlog 5 --latency 1m",
        "alert set errors --backlog 5 --min-attempts 3",
        "alert set errors --backlog 5 --notify-queue ops",
        "alert set errors --failure-rate 100",
        "alert silence errors",
        "kind debug send --for 5m --off",
        "job enqueue mail --backoff list:",
        "usage set-prices",
        "usage set-prices --slot-hour NaN",
        "rollout start --kind send",
        "rollout start --kind send --queue mail --build v2",
        "rollout set --kind send --for-tenant shop",
        "job replay",
        "job replay --yes",
        "job replay 0190a5d2-0000-7000-8000-000000000001 --dry-run",
        "job replay 0190a5d2-0000-7000-8000-000000000001 --kind send",
        "completion tcsh",
        "top --every 0s",
        "context set",
        "context set ../prod --address a:1",
        "context set prod --certificate a.pem",
        "context use",
        "tls issue",
        "tls issue 2",
        "tls issue 2 --client billing",
        "tls issue --client ../ca",
        "tls issue 2 --host a --days 0",
        "tls show",
        "cluster recover --node 1",
        "cluster recover --node 1 --lost 2 --survivor 3",
        "backup restore",
        "backup restore --node 1 --all-nodes",
        "backup restore --node 1 --at yesterday",
        "backup verify --any-signer --unsigned",
        "backup keygen",
    ];
    for line in lines {
        assert!(parse(line.split(' ')).is_err(), "{line}");
    }
}

#[test]
fn out_of_range_error_names_option_and_valid_range() {
    let lines = [
        ("limit set key k --concurrency -1", "--concurrency", "1..=1000000"),
        (
            "limit set key k --concurrency 4294967295",
            "--concurrency",
            "1..=1000000",
        ),
        ("limit set key k --rate 5/s --burst -1", "--burst", "1..=1000000000"),
        ("tenant set docs --weight -1", "--weight", "1..=10000"),
        (
            "tenant set docs --guaranteed-slots -1",
            "--guaranteed-slots",
            "0..=1000000",
        ),
        (
            "tenant set docs --enqueue-rate 5/s --enqueue-burst -1",
            "--enqueue-burst",
            "1..=1000000000",
        ),
        ("tenant set docs --jobs-max -1", "--jobs-max", "a positive number"),
        ("tenant set docs --bytes-max -1", "--bytes-max", "a size like"),
        ("tenant set docs --payload-max -1", "--payload-max", "such as 512KiB"),
        ("queue weight mail -1", "WEIGHT", "1..=10000"),
        ("limit set key k --rate -5/s", "--rate", "1 to 1000000000"),
        (
            "tenant set docs --enqueue-rate -5/s",
            "--enqueue-rate",
            "1 to 1000000000",
        ),
        ("history set --disk-percent 91", "--disk-percent", "1 to 90"),
        ("usage set-prices --slot-hour -0.5", "--slot-hour", "0 to 1,000,000,000"),
        ("rollout set --kind send --percent -1", "--percent", "0 to 100"),
        ("job enqueue mail --cost -1", "--cost", "1..=1000000"),
        ("job enqueue mail --slots -1", "--slots", "1..=256"),
    ];
    for (line, option, allowed) in lines {
        let error = parse(line.split(' ')).unwrap_err().to_string();
        // Check only the first line, because the usage text and hints below it also name options.
        let message = error.lines().next().unwrap_or_default();
        assert!(message.contains(option) && message.contains(allowed), "{line}: {error}");
    }
}

/// `--key "$ORDER"` with an unset variable must not be treated as if no key had been given.
#[test]
fn options_reject_empty_values_with_known_exceptions() {
    fn check(command: &clap::Command, path: &[&str], accepting: &mut BTreeSet<String>) {
        for option in command.get_arguments().filter_map(clap::Arg::get_long) {
            let empty = format!("--{option}=");
            let parsed = parse(path.iter().copied().chain([empty.as_str()]));
            let message = parsed.err().map_or_default(|error| error.to_string());
            // Check only the first line, because the usage text and hints below it also name options.
            if !message
                .lines()
                .next()
                .unwrap_or_default()
                .contains(&format!("--{option}"))
            {
                accepting.insert(option.to_owned());
            }
        }
        for subcommand in command.get_subcommands() {
            check(subcommand, &[path, &[subcommand.get_name()]].concat(), accepting);
        }
    }
    let mut accepting = BTreeSet::new();
    check(&Muster::command(), &[], &mut accepting);
    // Options that can come from the environment are validated when connecting; notes may be empty.
    let expected = ["address", "context", "note", "reason", "tenant"];
    assert_eq!(accepting, BTreeSet::from(expected.map(str::to_owned)));
}

#[test]
fn completion_scripts_include_subcommands() {
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        let script = String::from_utf8(complete(shell, &mut Muster::command())).unwrap();
        assert!(script.contains("redrive") && script.contains("explain"), "{shell}");
    }
}
