"""kafka-python's own integration tests, as its authors ship them, against a Martlet cluster.

Called as  kafka_python_suite.py BOOTSTRAP FOLDER SOURCES,  where SOURCES is kafka-python's unpacked
source distribution. The tests need broker 0 and the settings of KafkaPythonSuiteTests.swift.

Everything must be green but what NOT_GREEN names. What is named there and is green after all must
leave the list: so the list is always up to date.
"""

import os
import pathlib
import shutil
import subprocess
import sys
from xml.etree import ElementTree

from scenario import Failed, expect

# What Martlet says it is, and the tests of what it has from later versions of Kafka.
VERSION = "4.0"
LATER = {"test_admin_integration.py::test_list_config_resources": "4.1"}

# SecureClientsTests runs kafka-python with TLS and with each mechanism in their place.
SASL = "Skipped by kafka-python for every broker that it has not started itself."
TLS = "It starts a Kafka of its own, and never calls the cluster that it is given."

NOT_GREEN = {
    "test_admin_integration.test_alter_replica_log_dirs": (
        "AlterReplicaLogDirs is not served: a broker spreads partitions over its disks by itself."
    ),
    "test_consumer_integration.test_kafka_consumer_offsets_for_time_old": (
        "Skipped by kafka-python: it is for Kafka before 0.10.1."
    ),
    "test_sasl_integration.test_admin": SASL,
    "test_sasl_integration.test_produce_and_consume": SASL,
    "test_sasl_integration.test_client": SASL,
    "test_ssl_integration.TestSSLConnection.test_ssl_handshake": TLS,
    "test_ssl_integration.TestSSLConnection.test_legacy_kafka_client_ssl": TLS,
}

# Either outcome is right: it depends on timing in the client.
EITHER = {
    "test_admin_integration.test_delete_records": (
        "It wants the records of all partitions from one poll, which returns what the first broker "
        "has answered."
    ),
    "test_consumer_integration.test_kafka_consumer_unsupported_encoding": (
        "A race in kafka-python, seen once in 270 runs: a consumer that subscribes during its first "
        "Metadata request never asks for its topic."
    ),
}

# The source distribution lacks this module, which starts Kafka. Here the brokers run already.
SERVICE = '''
class ExternalService:
    def __init__(self, host, port):
        pass

    def stop(self):
        pass

    dump_logs = stop


SpawnedService = None
'''

# What a test that is not green has in pytest's report.
PROBLEMS = ("failure", "error", "skipped")


def run(folder, bootstrap, version, tests):
    """Runs tests; returns for each what was wrong with it, empty if it is green."""
    report = folder / f"{version}.xml"
    log = folder / f"{version}.log"
    settings = {
        "KAFKA_VERSION": version,
        "KAFKA_URI": "kafka://" + bootstrap.split(",")[0],
        # Where Kafka would be; only tests that start brokers of their own look into it.
        "KAFKA_ROOT": str(folder),
    }
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--rootdir", folder]
    command += ["--timeout", "120", "--tb", "short", "--junitxml", report, *tests]
    with open(log, "wb") as output:
        subprocess.run(
            command, cwd=folder, env={**os.environ, **settings}, stdout=output, stderr=output
        )
    expect(report.exists(), f"pytest has not come to its end:\n{log.read_text()[-4000:]}")
    found = {}
    for case in ElementTree.parse(report).iter("testcase"):
        name = f"{case.get('classname')}.{case.get('name')}".removeprefix("test.integration.")
        wrong = [f"{part.get('message')}\n{part.text}" for part in case if part.tag in PROBLEMS]
        # A test that fails and then cannot clean up is there twice.
        found[name] = found.get(name, "") + "\n".join(wrong)
    return found


def main(bootstrap, folder, sources):
    folder = pathlib.Path(folder) / "kafka-python"
    shutil.copytree(pathlib.Path(sources) / "test", folder / "test")
    (folder / "test/__init__.py").touch()
    (folder / "test/service.py").write_text(SERVICE)

    found = run(folder, bootstrap, VERSION, ["test/integration"])
    for test, version in LATER.items():
        found |= run(folder, bootstrap, version, [f"test/integration/{test}"])

    faults = []
    for name, wrong in found.items():
        # All variants of a test, as in test_admin[PLAIN], share their reason.
        test = name.split("[")[0]
        if test in EITHER:
            continue
        if wrong and test not in NOT_GREEN:
            faults.append(f"{name}: {wrong}")
        if not wrong and test in NOT_GREEN:
            faults.append(f"{name} is green: take it out of NOT_GREEN")
    gone = {*NOT_GREEN, *EITHER} - {name.split("[")[0] for name in found}
    faults += [f"{name} does not exist: take it out of the list" for name in sorted(gone)]

    green = sum(not wrong for wrong in found.values())
    print(f"{green} of {len(found)} tests are green")
    expect(not faults, "\n\n".join(faults))


try:
    main(*sys.argv[1:])
except Failed as failure:
    print(failure, file=sys.stderr)
    sys.exit(1)
