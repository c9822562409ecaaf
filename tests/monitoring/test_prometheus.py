"""A real Prometheus scrapes a loaded cluster, and runs the queries of the shipped files."""

import json
import math
import re
from collections.abc import Iterator
from string import Template
from typing import Any
from urllib.parse import urlencode

import pytest
import yaml

from cluster import TENANT, Cluster
from muster_harness import HttpError, Process, eventually, fetch, free_port, run
from scenarios import HEALTHY
from support import RULES, SHIPPED, alert_rules, manifest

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
        missing = list(queries)

        def has_data() -> bool:
            missing[:] = [query for query in missing if not self.values(query)]
            if missing:
                self._cluster.enqueue("mail", "send", 3)
                self._cluster.enqueue("billing", "charge", 1)
                with pytest.raises(HttpError):
                    self._cluster.call("JobService/Enqueue", job={"kind": ""})
                raise LookupError("these queries return no data:\n" + "\n".join(missing))
            return True

        eventually(has_data, "every query returns data", interval=0.5, ignore=(LookupError,))


@pytest.fixture(scope="module")
def prometheus(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    cluster.start_worker("send", 4, "sleep", "0.1")
    cluster.start_worker("charge", 1, "sh", "-c", "exit 65")
    cluster.enqueue("mail", "unhandled", 5)
    directory = tmp_path_factory.mktemp("prometheus")
    targets = [f"127.0.0.1:{port}" for port in cluster.ports["metrics"].values()]
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(RULES)],
        "scrape_configs": [{"job_name": "muster", "static_configs": [{"targets": targets}]}],
    }
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{free_port()}"
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
    with Process([*command, f"--web.listen-address={address}"], directory / "prometheus.log", cwd=directory):
        eventually(lambda: fetch(f"http://{address}/-/ready"), "Prometheus is ready", ignore=(OSError,))
        prometheus = Prometheus(address, cluster)
        prometheus.assert_data(["sum(up) == 3", 'muster_kind_jobs_finished_total{outcome="succeeded"} > 0'])
        yield prometheus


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

    def evaluated_rules() -> list[Any] | None:
        rules = [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
        return rules if all(rule["health"] != "unknown" for rule in rules) else None

    rules = eventually(evaluated_rules, "Prometheus has evaluated every rule")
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
    for node in cluster.ids:
        run("promtool", "check", "metrics", input=fetch(f"{cluster.url(node, 'metrics')}/metrics"))
