"""A real Prometheus scrapes a loaded cluster, and runs the queries of the shipped files."""

import json
import math
import re
import subprocess
import time
from collections.abc import Iterator
from string import Template
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode

import pytest
import yaml

from cluster import TENANT, Cluster
from scenarios import HEALTHY
from support import RULES, SHIPPED, TIMEOUT, alert_rules, eventually, fetch, free_addresses, manifest, responds

DASHBOARD = json.loads((SHIPPED / "grafana-dashboard.json").read_text())
VARIABLES = {variable["name"]: variable for variable in DASHBOARD["templating"]["list"]}
#: The values that Grafana substitutes when the dashboard is opened.
DEFAULTS = {"job": "muster", "__rate_interval": "1m"} | {
    name: variable["allValue"] for name, variable in VARIABLES.items() if "allValue" in variable
}


class Prometheus:
    def __init__(self, address: str, cluster: Cluster) -> None:
        self._address, self._cluster = address, cluster

    def get(self, path: str, **parameters: str) -> Any:
        return json.loads(fetch(f"http://{self._address}/api/v1/{path}?{urlencode(parameters)}"))["data"]

    def values(self, query: str) -> list[float]:
        values = (float(sample["value"][1]) for sample in self.get("query", query=query)["result"])
        return [value for value in values if math.isfinite(value)]

    def assert_data(self, queries: list[str]) -> None:
        """Generates load until every query has returned a number. A rate needs activity between two scrapes."""
        assert queries
        deadline = time.monotonic() + TIMEOUT
        while queries := [query for query in queries if not self.values(query)]:
            assert time.monotonic() < deadline, "these queries return no data:\n" + "\n".join(queries)
            self._cluster.enqueue("mail", "send", 3)
            self._cluster.enqueue("billing", "charge", 1)
            with pytest.raises(HTTPError):
                self._cluster.call("JobService/Enqueue", {"job": {"kind": ""}})
            time.sleep(0.5)


@pytest.fixture(scope="module")
def prometheus(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    cluster.start_worker("send", 4, "sleep", "0.1")
    cluster.start_worker("charge", 1, "sh", "-c", "exit 65")
    cluster.enqueue("mail", "unhandled", 5)
    directory = tmp_path_factory.mktemp("prometheus")
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(RULES)],
        "scrape_configs": [{"job_name": "muster", "static_configs": [{"targets": cluster.metrics}]}],
    }
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    (address,) = free_addresses(1)
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
    with (
        (directory / "prometheus.log").open("wb") as log,
        subprocess.Popen([*command, f"--web.listen-address={address}"], cwd=directory, stderr=log) as process,
    ):
        try:
            eventually("Prometheus is ready", lambda: responds(f"http://{address}/-/ready"))
            prometheus = Prometheus(address, cluster)
            prometheus.assert_data(["sum(up) == 3", 'muster_kind_jobs_finished_total{outcome="succeeded"} > 0'])
            yield prometheus
        finally:
            process.kill()


@pytest.mark.parametrize("selection", [{}, {"tenant": TENANT, "queue": "billing", "kind": "charge"}])
def test_every_panel_returns_data(prometheus: Prometheus, selection: dict[str, str]) -> None:
    targets = [target for panel in DASHBOARD["panels"] if panel["type"] != "row" for target in panel["targets"]]
    queries = [Template(target["expr"]).substitute(DEFAULTS | selection) for target in targets]
    prometheus.assert_data(queries)
    for target, query in zip(targets, queries, strict=True):
        legend = set(re.findall(r"{{(\w+)}}", target["legendFormat"]))
        for sample in prometheus.get("query", query=query)["result"]:
            assert legend <= set(sample["metric"]), query


@pytest.mark.parametrize(
    ("name", "choice"), [("job", "muster"), ("tenant", TENANT), ("queue", "mail"), ("kind", "send")]
)
def test_dashboard_variables_list_their_choices(prometheus: Prometheus, name: str, choice: str) -> None:
    match = re.fullmatch(r"label_values\((.+), (\w+)\)", VARIABLES[name]["query"])
    assert match
    assert choice in prometheus.get(f"label/{match[2]}/values", **{"match[]": Template(match[1]).substitute(DEFAULTS)})


def test_rule_scenarios_use_series_that_nodes_export(prometheus: Prometheus) -> None:
    # The clock offset is NaN until it has been measured, so count the series.
    prometheus.assert_data([f"count({selector})" for selector in HEALTHY])


def test_rules_report_the_kinds_that_fail_or_have_no_worker(prometheus: Prometheus) -> None:
    expected = {"MusterJobsFailing": "charge", "MusterJobsDead": "charge", "MusterNoWorkers": "unhandled"}
    prometheus.assert_data([f'ALERTS{{alertname="{alert}",kind="{kind}"}}' for alert, kind in expected.items()])
    assert not prometheus.values('ALERTS{kind="send"}')

    rules = [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
    assert {rule["name"]: rule["health"] for rule in rules} == dict.fromkeys(alert_rules(), "ok")
    summaries = [alert["annotations"]["summary"] for rule in rules for alert in rule["alerts"]]
    assert "100% of the attempts of the kind charge are failing (tenant shop, queue billing)" in summaries


def test_hpa_example_reads_the_advice(prometheus: Prometheus) -> None:
    (metric,) = manifest("hpa.yaml", "HorizontalPodAutoscaler")["spec"]["metrics"]
    metric = metric["external"]["metric"]
    (rule,) = yaml.safe_load((SHIPPED / "prometheus-adapter-values.yaml").read_text())["rules"]["external"]
    assert rule["seriesQuery"] == metric["name"]
    matchers = ",".join(f'{label}="{value}"' for label, value in metric["selector"]["matchLabels"].items())
    query = rule["metricsQuery"].replace("<<.Series>>", metric["name"]).replace("<<.LabelMatchers>>", matchers)
    prometheus.assert_data([f"{query} > 0"])


@pytest.mark.usefixtures("prometheus")
def test_promtool_accepts_the_metrics_of_every_node(cluster: Cluster) -> None:
    for address in cluster.metrics:
        metrics = fetch(f"http://{address}/metrics")
        result = subprocess.run(
            ["promtool", "check", "metrics"], input=metrics, capture_output=True, text=True, timeout=TIMEOUT
        )
        assert result.returncode == 0, result.stdout + result.stderr
