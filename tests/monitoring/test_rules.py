"""Runs `promtool test rules` on the scenarios."""

import json
import re
from pathlib import Path
from typing import Any

from muster_harness import run
from scenarios import HARMLESS, HEALTHY, PROBLEMS
from support import RULES, alert_rules

#: The alerts that have fired at any time during a scenario.
FIRED = 'group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h]))'


def case(name: str, changes: dict[str, str], expected: dict[str, list[str]]) -> dict[str, Any]:
    """Builds a promtool test. `expected` maps each query to the names of the alerts that it must return."""
    series = [
        {"series": selector.replace("{", '{job="queue",instance="node-1",'), "values": values}
        for selector, values in (HEALTHY | changes).items()
    ]
    series.append({"series": 'up{job="unrelated",instance="database"}', "values": "0x30"})
    checks = [
        {
            "expr": query,
            "eval_time": "30m",
            "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts],
        }
        for query, alerts in expected.items()
    ]
    return {"name": name, "interval": "1m", "input_series": series, "promql_expr_test": checks}


def run_promtool(directory: Path, cases: list[dict[str, Any]]) -> None:
    file = directory / "tests.json"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": cases}))
    run("promtool", "test", "rules", file)


def test_no_alert_fires_in_a_healthy_cluster(tmp_path: Path) -> None:
    run_promtool(tmp_path, [case(name, changes, {FIRED: []}) for name, changes in HARMLESS.items()])


def test_every_alert_fires_with_the_labels_that_its_text_uses(tmp_path: Path) -> None:
    rules = alert_rules()
    assert {alert for alert, _ in PROBLEMS} == set(rules)
    # Each scenario has its own deadline, because all of them together take minutes on a busy machine.
    for alert, changes in PROBLEMS:
        labels = ["severity", *re.findall(r"\$labels\.(\w+)", str(rules[alert]["annotations"]))]
        matchers = ",".join(f'{label}!=""' for label in labels)
        labelled = f'group by (alertname) (ALERTS{{alertstate="firing",{matchers}}})'
        run_promtool(tmp_path, [case(alert, changes, {FIRED: [alert], labelled: [alert]})])
