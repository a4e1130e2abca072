"""Judges alert rules and dashboard with a real Prometheus.

  with_prometheus.py FOLDER METRICS PORT...   promtool and prometheus lie in FOLDER, METRICS is the
                                              verb's executable, daemons answer on the ports
"""
import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

BIN, METRICS, PORTS = pathlib.Path(sys.argv[1]), sys.argv[2], sys.argv[3:]
PLACE = 'instance="a"'
CERTIFICATE = f'martlet_certificate_expiry_seconds{{{PLACE},certificate="peer"}}'
LETTERS = f'martlet_share_records_total{{{PLACE},event="dead_letter_failed"}}'
TROUBLE = f'martlet_troubles{{{PLACE},kind="groups"}}'
CLOCK = f"martlet_clock_timestamp_seconds{{{PLACE}}}"
FOUND = f'martlet_scrub_findings_total{{{PLACE},result="damaged"}}'
REPAIRED = f"martlet_raft_entries_repaired_total{{{PLACE}}}"
DROPPED = f"martlet_metric_series_dropped_total{{{PLACE}}}"
DEAD = f'martlet_delayed_messages{{{PLACE},state="dead"}}'
DAY = 86400


def requests(result):
    return f'martlet_kafka_requests_total{{{PLACE},api="produce",result="{result}"}}'


def build(instance, version):
    return f'martlet_build_info{{instance="{instance}",daemon="brokerd",version="{version}"}}'


def leader(instance, brokers):
    return {
        f'martlet_controller_leader{{instance="{instance}"}}': "1x60",
        f'martlet_brokers{{instance="{instance}",state="online"}}': f"{brokers}x60",
    }


def syncs(bound):
    return f'martlet_wal_sync_duration_seconds_bucket{{{PLACE},le="{bound}"}}'


# The state that each alert is for, in promtool's notation, one value a minute; and when it fires.
STATES = {
    "PartitionsWithoutLeader": ("5m", {f"martlet_partitions_without_leader{{{PLACE}}}": "3x60"}),
    "NoControllerLeads": ("5m", {f"martlet_controller_leader{{{PLACE}}}": "0x60"}),
    "NoBrokerOnline": ("10m", leader("a", brokers=0)),
    "PartitionsUnderReplicated": (
        "15m",
        {f"martlet_partitions_under_replicated{{{PLACE}}}": "3x60"},
    ),
    "BrokerOffline": ("10m", {f'martlet_brokers{{{PLACE},state="offline"}}': "1x60"}),
    "GroupFallsBehind": (
        "2h",
        {
            'martlet_partition_end_offset{instance="a",topic="t",partition="0"}': "0+100x200",
            'martlet_group_committed_offset{instance="b",group="g",topic="t",partition="0"}':
                "0+10x200",
        },
    ),
    "TransactionHangs": (
        "5m",
        {f'martlet_partition_transaction_hanging_seconds{{{PLACE},topic="t",partition="0"}}':
            "960+60x60"},
    ),
    "SeriesMissing": ("45m", {DROPPED: "0+4x60"}),
    "VersionsDiffer": ("25h", {build("a", "1"): "1x1600", build("b", "2"): "1x1600"}),
    "DaemonAway": ("20m", {build("a", "1"): "1x10 stale", f"up{{{PLACE}}}": "1x10 0x20"}),
    "BrokerNeedsAttention": ("10m", {TROUBLE: "1x60"}),
    "ClockWrong": ("10m", {CLOCK: f"{DAY}+60x60"}),
    "DiskFull": ("5m", {f"martlet_disk_state{{{PLACE}}}": "2x60"}),
    "DiskNearlyFull": ("10m", {f"martlet_disk_state{{{PLACE}}}": "1x60"}),
    "DiskFillsUp": ("5h", {f"martlet_disk_free_bytes{{{PLACE}}}": "1000000-1000x600"}),
    "DiskSlow": ("20m", {syncs("0.5"): "0+10x60", syncs("1"): "0+60x60", syncs("+Inf"): "0+60x60"}),
    "DataDamaged": ("20m", {FOUND: "0x10 1x60"}),
    "DeadLettersWait": ("20m", {LETTERS: "0+60x60"}),
    "CertificateExpiresSoon": ("15m", {CERTIFICATE: f"{29 * DAY}-60x60"}),
    "CertificateExpiresToday": ("15m", {CERTIFICATE: "300-60x60"}),
    "ProduceFails": ("20m", {requests("ok"): "0+60x60", requests("error"): "0+60x60"}),
}

# Further states in which an alert fires, and only once.
MORE_STATES = [
    ("NoControllerLeads", ("10m", {f"martlet_controller_leader{{{PLACE}}}": "1x5 stale"})),
    ("NoBrokerOnline", ("10m", {**leader("a", brokers=3), **leader("b", brokers=0)})),
    ("DataDamaged", ("20m", {FOUND: "0x70", REPAIRED: "0x10 1x60"})),
    ("DataDamaged", ("20m", {FOUND: "0x10 1x60", REPAIRED: "0x10 1x60"})),
    ("DeadLettersWait", ("20m", {DEAD: "1x60"})),
]

# What a controller goes on telling that was cut off while two brokers were away.
CUT_OFF = {
    'martlet_troubles{instance="cut",kind="left_out"}': "1x60",
    'martlet_controller_leader{instance="cut"}': "0x60",
    'martlet_brokers{instance="cut",state="offline"}': "2x60",
    'martlet_partitions_without_leader{instance="cut"}': "3x60",
    'martlet_partitions_under_replicated{instance="cut"}': "3x60",
}
# It hides nothing that others tell, and is believed while no controller leads.
for alert in ("PartitionsWithoutLeader", "PartitionsUnderReplicated", "BrokerOffline"):
    MORE_STATES.append((alert, ("15m", {**CUT_OFF, **leader("a", brokers=1), **STATES[alert][1]})))
    MORE_STATES.append((alert, ("15m", CUT_OFF)))

# Nothing is wrong: no alert fires.
HEALTHY = {
    build("a", "1"): "1x60",
    build("decommissioned", "1"): "1x10 stale",
    'up{instance="decommissioned"}': "1x10 0x10 stale",
    f"martlet_partitions_without_leader{{{PLACE}}}": "0x60",
    f"martlet_partitions_under_replicated{{{PLACE}}}": "0x60",
    f"martlet_controller_leader{{{PLACE}}}": "1x60",
    f'martlet_brokers{{{PLACE},state="offline"}}': "0x60",
    f'martlet_brokers{{{PLACE},state="online"}}': "3x60",
    'martlet_controller_leader{instance="follower"}': "0x60",
    'martlet_partitions_without_leader{instance="follower"}': "1x60",
    'martlet_controller_leader{instance="new"}': "0x60",
    'martlet_brokers{instance="new",state="online"}': "0x60",
    f"martlet_disk_state{{{PLACE}}}": "0x60",
    f"martlet_disk_free_bytes{{{PLACE}}}": "1000000x60",
    FOUND: "1x60",
    REPAIRED: "1x60",
    LETTERS: "3x60",
    DEAD: "0x58 1 1",
    DROPPED: "3x60",
    TROUBLE: "0x60",
    CLOCK: "2+60x60",
    CERTIFICATE: f"{31 * DAY}-60x60",
    requests("ok"): "0+60x60",
    requests("error"): "0x60",
    syncs("0.5"): "0+60x60",
    syncs("+Inf"): "0+60x60",
}


def run(*arguments):
    done = subprocess.run(arguments, capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"{arguments[:3]}: {done.stdout}{done.stderr}")
    return done.stdout


def state(series, when, question, samples):
    return {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": question, "eval_time": when, "exp_samples": samples}],
    }


def judge_rules(alerts):
    """Each alert fires in the state that it is for, and none in a healthy one."""
    if set(alerts) != set(STATES):
        sys.exit(f"alerts without a state here, or the reverse: {set(alerts) ^ set(STATES)}")
    tests = [state(HEALTHY, "1h", 'ALERTS{alertstate="firing"}', [])]
    # The old numbers of a controller that is cut off raise no alert.
    own = [{"labels": '{alertname="MartletBrokerNeedsAttention"}', "value": 1}]
    tests.append(state({**HEALTHY, **CUT_OFF}, "30m", "count by (alertname) (ALERTS)", own))
    for name, (when, series) in [*STATES.items(), *MORE_STATES]:
        question = f'count(ALERTS{{alertname="Martlet{name}",alertstate="firing"}})'
        tests.append(state(series, when, question, [{"value": 1}]))
    # JSON is YAML.
    text = {"rule_files": ["rules.yaml"], "evaluation_interval": "1m", "tests": tests}
    pathlib.Path("states.yaml").write_text(json.dumps(text))
    run(BIN / "promtool", "test", "rules", "states.yaml")


def questions(panels):
    for panel in panels:
        yield from (target["expr"] for target in panel.get("targets", []))
        yield from questions(panel.get("panels", []))


def judge_dashboard():
    """Prometheus understands what each panel asks."""
    panels = json.loads(run(METRICS, "dashboard"))["panels"]
    (processes,) = (row for row in panels if row["title"] == "Processes")
    for panel in processes["panels"]:
        if any(word in panel["title"] for word in ("share", "delay", "half", "transaction", "login")):
            sys.exit(f"{panel['title']} stands under Processes")
    for panel in (panel for row in panels for panel in row.get("panels", [])):
        for target in panel["targets"]:
            if "quantile(0.5," in target["expr"] and not target["legendFormat"].endswith(" p50"):
                sys.exit(f"the median of {panel['title']} is called {target['legendFormat']}")
    asked = list(questions(panels))
    if len(asked) < 60:
        sys.exit(f"the dashboard asks only {len(asked)} questions")
    rules = [
        {"record": f"panel:{place}", "expr": text.replace("$__rate_interval", "5m")}
        for place, text in enumerate(asked)
    ]
    pathlib.Path("panels.yaml").write_text(
        json.dumps({"groups": [{"name": "panels", "rules": rules}]})
    )
    run(BIN / "promtool", "check", "rules", "panels.yaml")


def ask(port, path, **parameters):
    address = f"http://127.0.0.1:{port}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
    with urllib.request.urlopen(address, timeout=5) as answer:
        return json.load(answer)["data"]


def judge_daemons(port):
    """A Prometheus scrapes the daemons, and evaluates every rule without an error."""
    targets = [{"targets": [f"127.0.0.1:{number}" for number in PORTS]}]
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["rules.yaml", "panels.yaml"],
        "scrape_configs": [{"job_name": "martlet", "static_configs": targets}],
    }
    pathlib.Path("prometheus.yaml").write_text(json.dumps(config))
    server = subprocess.Popen(
        [
            BIN / "prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=series",
            f"--web.listen-address=127.0.0.1:{port}",
        ],
        stdout=subprocess.DEVNULL,
        stderr=open("prometheus.log", "w"),
    )
    found = None
    try:
        for _ in range(120):
            time.sleep(0.5)
            try:
                daemons = ask(port, "query", query="count(martlet_build_info)")["result"]
                groups = ask(port, "rules")["groups"]
            except OSError:
                continue
            states = {rule["health"] for group in groups for rule in group["rules"]}
            found = (daemons, states)
            if daemons and daemons[0]["value"][1] == str(len(PORTS)) and states == {"ok"}:
                return
        sys.exit(f"not scraped or not evaluated: {found}\n{open('prometheus.log').read()[-2000:]}")
    finally:
        server.kill()
        server.wait()


def free_port():
    with socket.socket() as one:
        one.bind(("127.0.0.1", 0))
        return one.getsockname()[1]


with tempfile.TemporaryDirectory() as folder:
    os.chdir(folder)
    rules = run(METRICS, "alerts")
    pathlib.Path("rules.yaml").write_text(rules)
    run(BIN / "promtool", "check", "rules", "rules.yaml")
    judge_rules(re.findall(r"alert: 'Martlet(\w+)'", rules))
    judge_dashboard()
    judge_daemons(free_port())
